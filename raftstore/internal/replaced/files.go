package replaced

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"

	"github.com/hashicorp/go-hclog"

	"github.com/neogan74/konsul/internal/backup"
	"github.com/neogan74/konsul/internal/security/encryption"
	"github.com/neogan74/konsul/internal/snapshot"
)

// files has one backup for each restore. It is safe for concurrent use.
type files interface {
	// save is atomic, and durable on a disk.
	save(restore uint64, stream backup.Stream) (backup.Saved, error)
	// read calls fn with the unencrypted backup.
	read(restore uint64, fn func(*io.SectionReader) error) error
	remove(restore uint64) error
}

// extension follows the index of the restore in the name of a file.
const extension = ".snap"

type diskFiles struct {
	path string
	dir  *backup.Dir
	log  hclog.Logger
}

func openDiskFiles(path string, keys *encryption.FileKeys, log hclog.Logger) (*diskFiles, error) {
	dir, err := backup.New(path)
	if err != nil {
		return nil, err
	}
	dir.Encrypt(keys)
	dir.Sweep(log)
	return &diskFiles{path: path, dir: dir, log: log}, nil
}

func fileName(restore uint64) string { return fmt.Sprint(restore, extension) }

// restores returns the restores that have a file.
func (d *diskFiles) restores() (all []uint64, err error) {
	entries, err := os.ReadDir(d.path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for _, e := range entries {
		restore, err := strconv.ParseUint(strings.TrimSuffix(e.Name(), extension), 10, 64)
		if err == nil && e.Name() == fileName(restore) {
			all = append(all, restore)
		}
	}
	return all, nil
}

// load describes the files, none of which is of a restore after last. It removes one whose
// beginning or end is damaged, and skips one that it cannot read, so that the node uses the copy of
// another member.
func (d *diskFiles) load(last uint64) (states map[uint64]State, skipped []unreadable) {
	skip := func(u unreadable, err error) {
		d.log.Error("cannot read the data that a restore has replaced; skipping it", "error", err)
		skipped = append(skipped, u)
	}
	restores, err := d.restores()
	if err != nil {
		skip(unreadableAt(d.path, last, func() error { return d.removeUpTo(last) }), err)
	}
	states = map[uint64]State{}
	for _, restore := range restores {
		err := d.read(restore, func(file *io.SectionReader) error {
			r, err := snapshot.NewReader(file)
			if err == nil {
				states[restore] = State{Restore: restore, Header: r.Header(), Size: file.Size()}
			}
			return err
		})
		if isDamage(err) {
			d.log.Error("the data that a restore has replaced is lost on this node", "restore", restore, "error", err)
			err = d.remove(restore)
		}
		if err != nil {
			path := filepath.Join(d.path, fileName(restore))
			skip(unreadableAt(path, restore, func() error { return d.remove(restore) }), err)
		}
	}
	return states, skipped
}

func (d *diskFiles) removeUpTo(last uint64) error {
	restores, err := d.restores()
	for _, restore := range restores {
		if restore <= last {
			err = errors.Join(err, d.remove(restore))
		}
	}
	return err
}

// isDamage reports whether an error of load is about the content. No file has a later format than
// this version reads, because the data directory would be refused.
func isDamage(err error) bool {
	return err != nil && !errors.As(err, new(*fs.PathError))
}

func (d *diskFiles) save(restore uint64, stream backup.Stream) (backup.Saved, error) {
	return d.dir.Save(stream, backup.Name{Path: fileName(restore), Replace: true})
}

func (d *diskFiles) read(restore uint64, fn func(*io.SectionReader) error) error {
	f, err := os.Open(filepath.Join(d.path, fileName(restore)))
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	file := io.NewSectionReader(f, 0, info.Size())
	if keys := d.dir.Keys(); keys != nil {
		file, err = keys.Section(file)
		if err != nil {
			return err
		}
	}
	return fn(file)
}

// remove need not be durable: a file that returns after a power cut is removed again.
func (d *diskFiles) remove(restore uint64) error {
	if err := d.dir.Remove(fileName(restore)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// memoryFiles are the files of a node in memory.
type memoryFiles struct {
	mu  sync.Mutex
	all map[uint64][]byte
}

func (m *memoryFiles) save(restore uint64, stream backup.Stream) (backup.Saved, error) {
	var file bytes.Buffer
	h, footer, err := stream(&file)
	if err != nil {
		return backup.Saved{}, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.all[restore] = file.Bytes()
	return backup.Saved{Header: h, Footer: footer}, nil
}

func (m *memoryFiles) read(restore uint64, fn func(*io.SectionReader) error) error {
	m.mu.Lock()
	file, found := m.all[restore]
	m.mu.Unlock()
	if !found {
		return fs.ErrNotExist
	}
	return fn(io.NewSectionReader(bytes.NewReader(file), 0, int64(len(file))))
}

func (m *memoryFiles) remove(restore uint64) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.all, restore)
	return nil
}
