package kvsource

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/text/unicode/norm"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/cmd/konsul/internal/kvdir"
	"github.com/neogan74/konsul/internal/backup"
	"github.com/neogan74/konsul/internal/bounded"
)

// directory reads a tree of files.
type directory struct {
	*reader
	root string // absolute, and without symbolic links
	// pulled has the files that `kv pull` has written, and their folders with a slash at the end.
	pulled map[string]bool
}

// read adds the files, and what `kv pull` has recorded about their keys.
func (d directory) read() error {
	// A running pull records a file after it has written it. In the other order, a file that it
	// replaces meanwhile would look edited back to its old value.
	pulled, err := kvdir.ReadMetadata(d.root)
	if err != nil {
		return err
	}
	d.pulled, d.ignored = map[string]bool{}, map[string]bool{}
	for name := range pulled.Base {
		d.pulled[d.Prefix+name] = true
		addFolders(d.pulled, d.Prefix+name)
	}
	if err := d.walk(d.root, d.Prefix, 0); err != nil {
		return err
	}
	if pulled.Exists() {
		d.Pulled = &Pulled{Metadata: pulled, Path: d.root}
	}
	d.TTLs = map[string]time.Duration{}
	for name, ttl := range pulled.TTLs {
		if _, exists := d.Items[d.Prefix+name]; exists {
			d.TTLs[d.Prefix+name] = ttl
		}
	}
	return nil
}

func (d directory) walk(dir, prefix string, depth int) error {
	entries, err := os.ReadDir(dir)
	for _, entry := range entries {
		path := filepath.Join(dir, entry.Name())
		d.report(strconv.Quote(path), d.visit(path, prefix+entry.Name(), entry, depth))
	}
	return err
}

// skips reports whether an entry is left out, and records it.
func (d directory) skips(key string, entry fs.DirEntry) bool {
	name, shown := entry.Name(), key
	if entry.IsDir() {
		shown += "/"
	}
	switch {
	case routine.MatchString(name):
	case d.excludes(shown):
		d.Excluded = append(d.Excluded, shown)
	case strings.HasPrefix(name, "."), leftover.MatchString(name) && !d.pulled[shown]:
		d.Ignored = append(d.Ignored, shown)
	default:
		return false
	}
	d.size += len(key)
	d.ignored[norm.NFC.String(key)] = true
	return true
}

func (d directory) visit(path, key string, entry fs.DirEntry, depth int) error {
	err := d.step(depth)
	if err != nil || d.skips(key, entry) {
		return err
	}
	d.hasSpellings = d.hasSpellings || hasSpellings(entry.Name())
	target, err := resolveWithin(d.root, path)
	if err != nil {
		return err
	}
	switch info, err := os.Stat(target); {
	case err != nil:
		return err
	case info.IsDir():
		return d.walk(target, key+"/", depth+1)
	case !info.Mode().IsRegular():
		return errors.New("it is neither a regular file nor a directory")
	}
	return d.addFile(target, key)
}

func (d directory) addFile(path, key string) error {
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	defer file.Close()
	value, err := bounded.ReadAll(file, client.MaxValueLen)
	switch {
	case backup.HasMagic(value):
		return errBackup
	case errors.As(err, new(*bounded.TooLargeError)):
		return errLongValue
	case err != nil:
		return err
	}
	return d.add(key, value)
}
