package datadir

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/neogan74/konsul/internal/disk/filesys"
	"github.com/neogan74/konsul/internal/failpoint"
)

// Keep copies the files and directories with these names, which `konsul cluster recover` is about
// to change, into a directory in dir whose path it returns. Most of the copies are links, which
// take no space until the originals are removed.
func Keep(dir string, names ...string) (string, error) {
	to := unusedName(dir, backupPrefix)
	making := to + makingSuffix
	for _, name := range names {
		if err := keep(filepath.Join(dir, name), filepath.Join(making, name)); err != nil {
			return "", fmt.Errorf("backing up before the recovery: %w", err)
		}
		failpoint.Hit("recover.kept." + name)
	}
	failpoint.Hit("recover.before-rename")
	if err := os.Rename(making, to); err != nil {
		return "", fmt.Errorf("backing up before the recovery: %w", err)
	}
	return to, filesys.Sync(dir)
}

func keep(from, to string) error {
	err := filepath.WalkDir(from, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		rel, err := filepath.Rel(from, path)
		if err != nil {
			return err
		}
		target := filepath.Join(to, rel)
		if d.IsDir() {
			return os.MkdirAll(target, 0o700)
		}
		if err := os.MkdirAll(filepath.Dir(target), 0o700); err != nil {
			return err
		}
		if d.Name() == VoteFile { // it is overwritten in place, which would change a link, too
			return copyFile(path, target)
		}
		if err := os.Link(path, target); err == nil {
			return nil
		}
		return copyFile(path, target)
	})
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return errors.Join(err, syncDirs(to))
}

// syncDirs makes the names in and below dir durable, and its own.
func syncDirs(dir string) error {
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || !d.IsDir() {
			return err
		}
		return filesys.Sync(path)
	})
	return errors.Join(err, filesys.Sync(filepath.Dir(dir)))
}

func copyFile(from, to string) (err error) {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer in.Close() // only read
	out, err := os.OpenFile(to, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(out, in)
	if err == nil {
		err = out.Sync()
	}
	return errors.Join(err, out.Close())
}
