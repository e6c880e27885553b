package badgerfiles

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"sync"

	"github.com/dgraph-io/badger/v4"

	"github.com/neogan74/konsul/internal/ioerr"
	"github.com/neogan74/konsul/internal/persistence/keys"
)

// Badger must not be the first to read a damaged table. It reads tables in goroutines of its own, where
// a flipped bit causes a nil dereference (table.VerifyChecksum uses the block that it could not read,
// for its message), a short file a log.Fatal (readNoFail), and a bad index makes Badger ignore the
// table with a line in its log (levels.go, "Ignoring table"). Its iterators end without an error at an
// unreadable block. So all tables are verified here: before Badger opens an engine, or later with a
// Guard, and after each read that must be complete.

// VerifyTables verifies every table in dir that the MANIFEST names, or the blocks that can have keys with
// prefix. live means that the engine is open and may remove tables meanwhile. Errors are ErrCorrupt with
// the path, or ctx's. key is the engine's encryption key, nil for none.
func VerifyTables(ctx context.Context, dir string, key []byte, live bool, prefix []byte) error {
	tables, err := manifestTables(dir)
	if err != nil {
		return err
	}
	keys, err := newTableKeys(dir, key) // after the MANIFEST: it has every key named there
	if err != nil {
		return err
	}
	slots := make(chan struct{}, 2) // tables at a time
	var wg sync.WaitGroup
	errs := make([]error, len(tables))
	for i, t := range tables {
		slots <- struct{}{}
		if errs[i] = ctx.Err(); errs[i] != nil {
			break
		}
		wg.Go(func() {
			defer func() { <-slots }()
			err := t.verify(ctx, keys, prefix)
			if err == nil || (live && t.removed(dir)) {
				return
			}
			if ended := ctx.Err(); ended != nil && errors.Is(err, ended) {
				errs[i] = err // cancelled, which is no damage
				return
			}
			errs[i] = readError(t.path, err)
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

// verify verifies the checksum of every block of the table, and its number of keys; or, with
// prefix, only the blocks that can have such keys. The file is read, not mapped: Badger truncates a
// table before it removes it, and reading a mapped page beyond the end is a SIGBUS.
func (t tableFile) verify(ctx context.Context, dataKeys *tableKeys, prefix []byte) error {
	g, err := openTable(t, dataKeys)
	if err != nil {
		return err
	}
	if len(prefix) > 0 {
		_, err := g.cover(prefix, keys.PrefixEnd(prefix))
		return errors.Join(err, g.f.Close())
	}
	if err := g.verifyAll(func(int64) error { return ctx.Err() }); err != nil {
		return errors.Join(err, g.f.Close())
	}
	return nil
}

// tableKeys has the keys of an engine's tables, which are encrypted with the engine's own key. It is
// nil for an engine that is not encrypted.
type tableKeys struct{ registry *badger.KeyRegistry }

func newTableKeys(dir string, key []byte) (*tableKeys, error) {
	if key == nil {
		return nil, nil
	}
	registry, err := badger.OpenKeyRegistry(badger.KeyRegistryOptions{Dir: dir, ReadOnly: true, EncryptionKey: key})
	if err != nil {
		return nil, readError(filepath.Join(dir, badger.KeyRegistryFileName), err)
	}
	return &tableKeys{registry}, nil
}

// readError returns ErrCorrupt for a file that could not be read, unless the cause is outside of the file.
func readError(path string, err error) error {
	if ioerr.Fixable(err) {
		return fmt.Errorf("reading %s: %w", path, err)
	}
	return fmt.Errorf("%w: %s: %w", ErrCorrupt, path, err)
}
