package kvsource

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

// descriptor matches the names that shells give to pipes, as for <(command).
var descriptor = regexp.MustCompile(`^/(dev/stdin|(dev|proc/self)/fd/\d+)$`)

// resolveSource returns the absolute path of a source, without symbolic links.
//
// A pull request can replace the source, or any directory on the way to it, with a link to the
// secrets of the machine that applies it. So each link on the path must stay within its checkout.
// Only the working directory is trusted, because the user has chosen it.
func resolveSource(path string) (string, error) {
	if descriptor.MatchString(path) {
		return path, nil
	}
	workDir, err := os.Getwd()
	if err != nil {
		return "", err
	}
	return resolveEach(filepath.Clean(path), workDir)
}

// resolveEach resolves the parent of a clean path, and then its last element.
func resolveEach(path, workDir string) (string, error) {
	switch path {
	case ".", workDir:
		return filepath.EvalSymlinks(workDir)
	case filepath.Dir(path): // the root of the file system
		return filepath.Abs(path)
	}
	parent, err := resolveEach(filepath.Dir(path), workDir)
	if err != nil {
		return "", err
	}
	element := filepath.Join(parent, filepath.Base(path))
	info, err := os.Lstat(element)
	if err != nil || info.Mode()&fs.ModeSymlink == 0 {
		return element, err
	}
	target, err := resolveWithin(checkoutOf(parent), element)
	if err != nil {
		return "", fmt.Errorf("following %s: %w", path, err)
	}
	return target, nil
}

// checkoutOf returns the root of the git checkout that contains dir, or dir if there is none.
func checkoutOf(dir string) string {
	for root := dir; root != filepath.Dir(root); root = filepath.Dir(root) {
		_, err := os.Lstat(filepath.Join(root, ".git"))
		if err == nil {
			return root
		}
	}
	return dir
}

// resolveWithin follows symbolic links below root. It refuses those that could publish a secret of
// the machine, such as ~/.ssh/id_rsa or .git/config.
func resolveWithin(root, path string) (string, error) {
	const advice = "replace it with a copy, or use its target as the source"
	target, err := filepath.EvalSymlinks(path)
	if err != nil {
		return "", err
	}
	relative, err := filepath.Rel(root, target)
	if err != nil || !filepath.IsLocal(relative) {
		return "", fmt.Errorf("the symbolic link leaves %s; %s", root, advice)
	}
	for name := range strings.SplitSeq(relative, string(filepath.Separator)) {
		// Kubernetes keeps the files of a ConfigMap in a directory such as ..2026_03_01.
		if name != "." && strings.HasPrefix(name, ".") && !strings.HasPrefix(name, "..") {
			return "", errors.New("the symbolic link leads to a hidden file; " + advice)
		}
	}
	return target, nil
}
