package kvsource

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/neogan74/konsul/client"
)

// directory reads a tree of files.
type directory struct {
	*source
	root string // absolute, and without symbolic links
}

func (s *source) readDirectory(path, prefix string) error {
	root, err := filepath.Abs(path)
	if err != nil {
		return err
	}
	root, err = filepath.EvalSymlinks(root)
	if err != nil {
		return err
	}
	return directory{s, root}.walk(root, prefix, 0)
}

func (d directory) walk(dir, prefix string, depth int) error {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, entry := range entries {
		if err := d.step(depth); err != nil {
			return fmt.Errorf("%s: %w", dir, err)
		}
		if strings.HasPrefix(entry.Name(), ".") {
			continue
		}
		if err := d.visit(filepath.Join(dir, entry.Name()), prefix+entry.Name(), depth); err != nil {
			return err
		}
	}
	return nil
}

func (d directory) visit(path, key string, depth int) error {
	target, err := d.resolve(path)
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	switch info, err := os.Stat(target); {
	case err != nil:
		return err
	case info.IsDir():
		return d.walk(target, key+"/", depth+1)
	case !info.Mode().IsRegular():
		return fmt.Errorf("%s is neither a regular file nor a directory", path)
	case info.Size() > client.MaxValueLen:
		return fmt.Errorf("%s: %w", path, errLongValue)
	}
	value, err := os.ReadFile(target)
	if err != nil {
		return err
	}
	if err := d.add(key, value); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	return nil
}

// resolve follows symbolic links. It refuses those that could publish a secret of the machine, such
// as ~/.ssh/id_rsa or .git/config.
func (d directory) resolve(path string) (string, error) {
	target, err := filepath.EvalSymlinks(path)
	if err != nil {
		return "", err
	}
	relative, err := filepath.Rel(d.root, target)
	if err != nil || !filepath.IsLocal(relative) {
		return "", errors.New("the symbolic link leaves the source directory; replace it with a copy")
	}
	for name := range strings.SplitSeq(relative, string(filepath.Separator)) {
		// Kubernetes keeps the files of a ConfigMap in a directory such as ..2026_03_01.
		if name != "." && strings.HasPrefix(name, ".") && !strings.HasPrefix(name, "..") {
			return "", errors.New("the symbolic link leads to a hidden file; replace it with a copy")
		}
	}
	return target, nil
}
