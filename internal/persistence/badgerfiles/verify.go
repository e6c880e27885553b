package badgerfiles

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/dgraph-io/badger/v4"
	"golang.org/x/sync/errgroup"

	"github.com/neogan74/konsul/internal/disk/ioerr"
)

// Badger must not be the first to read a damaged table. It reads tables in goroutines of its own,
// where damage can end the process: table.VerifyChecksum dereferences the block that it could not
// read, and readNoFail calls log.Fatal for a short file. So at least the index and the last block
// of each table are verified here before Badger opens an engine. From then on a Guard protects it.

// parallelTables is the number of tables that are read at a time.
const parallelTables = 2

// VerifyTables verifies every table in dir that the MANIFEST names, or the blocks that can have
// keys with prefix. live means that the engine is open and may remove tables meanwhile. key is the
// engine's encryption key, nil for none. The error is ErrCorrupt with the path, that of ctx, or one
// of the file system that is no damage, such as too many open files.
func VerifyTables(ctx context.Context, dir string, key []byte, live bool, prefix []byte) error {
	tables, err := manifestTables(dir)
	if err != nil {
		return err
	}
	check := everyBlock(ctx)
	if len(prefix) > 0 {
		check = func(g *tableReader) error { return g.verifyPrefix(prefix) }
	}
	return verifyTables(ctx, dir, tables, key, live, check)
}

// VerifyIndexes is like VerifyTables for a closed engine, but it verifies only the parts that
// Badger reads when it opens the tables, about 1 % of the data.
func VerifyIndexes(dir string, key []byte) error {
	tables, err := manifestTables(dir)
	if err != nil {
		return err
	}
	return verifyTables(context.Background(), dir, tables, key, false, (*tableReader).verifyEnd)
}

// everyBlock returns the check of a whole table, which ends with ctx.
func everyBlock(ctx context.Context) func(*tableReader) error {
	return func(g *tableReader) error { return g.verifyAll(func(int64) error { return ctx.Err() }) }
}

// VerifyTablesExcept is like VerifyTables for an open engine, but it does not open or verify the
// tables in skipped.
func VerifyTablesExcept(ctx context.Context, dir string, key []byte, skipped []badger.TableInfo) error {
	tables, err := manifestTables(dir)
	if err != nil {
		return err
	}
	skip := make(map[uint64]bool, len(skipped))
	for _, t := range skipped {
		skip[t.ID] = true
	}
	tables = slices.DeleteFunc(tables, func(t tableFile) bool { return skip[t.id] })
	return verifyTables(ctx, dir, tables, key, true, everyBlock(ctx))
}

func verifyTables(
	ctx context.Context, dir string, tables []tableFile, key []byte, live bool, check func(*tableReader) error,
) error {
	if len(tables) == 0 {
		return nil
	}
	registry, err := openKeyRegistry(dir, key) // after the MANIFEST, so that it has the keys of all tables
	if err != nil {
		return err
	}
	errs := make([]error, len(tables))
	var group errgroup.Group
	group.SetLimit(parallelTables)
	for i, t := range tables {
		errs[i] = ctx.Err()
		if errs[i] != nil {
			break
		}
		group.Go(func() error {
			errs[i] = t.classify(ctx, dir, live, t.verify(registry, check))
			return nil
		})
	}
	_ = group.Wait() // errs has all errors
	return errors.Join(errs...)
}

// classify decides whether the error of verifying the table means damage. An open engine may have
// removed the table meanwhile, which is no error.
func (t tableFile) classify(ctx context.Context, dir string, live bool, err error) error {
	if err == nil || (ctx.Err() != nil && errors.Is(err, ctx.Err())) {
		return err
	}
	if live {
		removed, manifestErr := t.removed(dir)
		if removed || manifestErr != nil {
			return manifestErr
		}
	}
	return readError(t.path, err)
}

// verify opens the table and calls check. The file is read, not mapped: Badger truncates a table
// before it removes it, and reading a mapped page beyond the end is a SIGBUS.
func (t tableFile) verify(registry *badger.KeyRegistry, check func(*tableReader) error) error {
	g := &tableReader{compression: t.compression}
	if t.keyID != 0 {
		if registry == nil {
			return errors.New("the table is encrypted, but the engine has no encryption key")
		}
		key, err := registry.DataKey(t.keyID)
		if err != nil {
			return err
		}
		g.dataKey = key.Data
	}
	f, err := os.Open(t.path)
	if err != nil {
		return err
	}
	defer f.Close() // only read
	info, err := f.Stat()
	if err != nil {
		return err
	}
	g.source, g.size = f, info.Size()
	return check(g)
}

// openKeyRegistry opens the data keys of an engine, which are encrypted with the engine's own key.
// It returns nil for an engine that is not encrypted.
func openKeyRegistry(dir string, key []byte) (*badger.KeyRegistry, error) {
	if key == nil {
		return nil, nil
	}
	registry, err := badger.OpenKeyRegistry(badger.KeyRegistryOptions{Dir: dir, ReadOnly: true, EncryptionKey: key})
	if err != nil {
		return nil, readError(filepath.Join(dir, badger.KeyRegistryFileName), err)
	}
	return registry, nil
}

// readError returns ErrCorrupt for a file that could not be read, unless the cause is outside of
// the file.
func readError(path string, err error) error {
	if ioerr.Fixable(err) {
		return fmt.Errorf("reading %s: %w", path, err)
	}
	return corrupt(path, err)
}

func corrupt(path string, err error) error { return fmt.Errorf("%w: %s: %w", ErrCorrupt, path, err) }
