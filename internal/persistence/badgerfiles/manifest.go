package badgerfiles

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/options"
	"github.com/dgraph-io/badger/v4/table"

	"github.com/neogan74/konsul/internal/disk/filesys"
)

// tableFile is a table as the MANIFEST names it.
type tableFile struct {
	id          uint64
	level       uint8
	path        string
	keyID       uint64 // of its data key; 0 = not encrypted
	compression options.CompressionType
}

// removed reports whether the MANIFEST no longer names the table: Badger removes it there
// first, then truncates the file, then removes the file.
func (t tableFile) removed(dir string) (bool, error) {
	tables, err := manifestTables(dir)
	return !slices.Contains(tables, t), err
}

// CheckManifest finds a lost MANIFEST. Without it Badger starts with an empty engine, and removes
// the tables that exist. other is a file in dir that is only written when there is a MANIFEST, as
// tables and logs are; "" if it does not exist.
func CheckManifest(dir, other string) error {
	path := filepath.Join(dir, badger.ManifestFilename)
	if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for _, pattern := range []string{"*.sst", "*.mem"} {
		if found, err := filesys.Glob(dir, pattern); err != nil {
			return err
		} else if len(found) > 0 {
			other = filepath.Base(found[0])
		}
	}
	if other == "" {
		return nil // the first start
	}
	return fmt.Errorf("%w: %s is missing, but %s exists", ErrCorrupt, path, other)
}

const (
	manifestAttempts = 5
	manifestPause    = 20 * time.Millisecond
)

// manifestTables lists the tables of dir's MANIFEST; none if there is no MANIFEST yet. Badger may
// be appending to it, so a damaged one is read again before it counts as damaged.
func manifestTables(dir string) (files []tableFile, err error) {
	for range manifestAttempts {
		files, err = readManifest(dir)
		if !errors.Is(err, ErrCorrupt) {
			break
		}
		time.Sleep(manifestPause)
	}
	return files, err
}

func readManifest(dir string) (files []tableFile, err error) {
	path := filepath.Join(dir, badger.ManifestFilename)
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	info, err := f.Stat() // before it is read: it may grow
	if err != nil {
		return nil, err
	}
	// the default writes to standard error
	m, end, err := badger.ReplayManifestFile(f, 0, badger.DefaultOptions(dir).WithLogger(nil))
	if err != nil {
		return nil, fmt.Errorf("%w: %s: %w", ErrCorrupt, path, err)
	}
	// Badger treats a length beyond the end of the file as an entry that a crash left half written,
	// and ignores the rest of the file.
	if end < info.Size() {
		return nil, fmt.Errorf("%w: %s: the entries after byte %d of %d are unreadable",
			ErrCorrupt, path, end, info.Size())
	}
	for id, t := range m.Tables {
		files = append(files, tableFile{id, t.Level, table.NewFilename(id, dir), t.KeyID, t.Compression})
	}
	return files, nil
}
