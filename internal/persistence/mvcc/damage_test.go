package mvcc

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/persistence/history"
	"github.com/neogan74/konsul/internal/persistence/store"
	"github.com/neogan74/konsul/internal/testkit"
)

// damageLog receives the errors that Options.Damaged is called with.
type damageLog chan error

func (d damageLog) note(err error) { d <- err }

func (d damageLog) wait(t *testing.T) {
	t.Helper()
	select {
	case err := <-d:
		if !errors.Is(err, ErrCorrupt) {
			t.Fatal(err)
		}
	case <-time.After(testkit.Timeout):
		t.Fatal("nobody was told of the damage")
	}
}

const (
	behindKeys  = 3000
	behindIndex = 2 * behindKeys
)

func behindKey(i int) []byte { return fmt.Appendf(nil, "kv:%06d", i) }

// behindValue returns a blob for one key in 100.
func behindValue(i int, index uint64) []byte {
	size := 200
	if i%100 == 99 {
		size = 5000
	}
	return randomBytes(uint64(i)*7+index, size)
}

// behindEngine creates an engine with keys of two versions each, some in tables
// and the last in a memtable's log, as after a kill.
func behindEngine(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	db := openTest(t, Options{Dir: dir, Badger: small})
	index := uint64(0)
	round := func(keys int) {
		for i := range keys {
			index++
			put(t, db, index, string(behindKey(i)), string(behindValue(i, index)))
		}
	}
	round(behindKeys)
	if err := db.MakeDurable(context.Background(), index); err != nil {
		t.Fatal(err)
	}
	closeDB(t, db) // flushes
	db = openTest(t, Options{Dir: dir, Badger: small})
	db.Publish(index)
	round(behindKeys)
	if err := db.MakeDurable(context.Background(), index); err != nil {
		t.Fatal(err)
	}
	if index != behindIndex {
		t.Fatal(index)
	}
	killed := t.TempDir()
	copyEngine(t, dir, killed)
	return killed
}

// copyEngine copies an engine that may be open. The copy is only consistent if no file is created
// or removed meanwhile.
func copyEngine(t *testing.T, from, to string) {
	t.Helper()
	files := func() []string {
		names, _ := fs.Glob(os.DirFS(from), store.EngineDir+"/*/*") // the pattern is valid
		return append(names, historyFiles(from)...)
	}
	testkit.Eventually(t, "a consistent copy of the engine", func() error {
		before := files()
		err := errors.Join(os.RemoveAll(to), os.CopyFS(to, os.DirFS(from)))
		if after := files(); !slices.Equal(before, after) {
			return fmt.Errorf("the files changed from %v to %v", before, after)
		}
		return err
	})
}

func openBehind(dir string, told damageLog) (*DB, error) {
	// So slow that the background check never gets there before the reads.
	return Open(Options{Dir: dir, Badger: small, VerifyInBackground: true, VerifyRate: 1, Damaged: told.note}, nil)
}

// readAll reads every key, one by one in random order and in scans, and checks the values; it
// returns the error of a read.
func readAll(t *testing.T, db *DB, r *rand.Rand) error {
	t.Helper()
	v, err := db.View()
	if err != nil {
		return err
	}
	defer v.Close()
	if v.Index() != behindIndex {
		return fmt.Errorf("published is %d, not %d", v.Index(), behindIndex)
	}
	check := func(i int, value []byte, found bool) {
		if want := behindValue(i, uint64(behindKeys+i+1)); !found || !bytes.Equal(value, want) {
			t.Fatalf("key %d: wrong value, found %v", i, found)
		}
	}
	if r.IntN(2) == 0 {
		for _, i := range r.Perm(behindKeys)[:behindKeys/3] {
			value, found, err := v.Get(behindKey(i))
			if err != nil {
				return err
			}
			check(i, value, found)
		}
	}
	for from := 0; from < behindKeys; {
		n := 1 + r.IntN(behindKeys/4)
		next := from
		err := v.Scan([]byte("kv:"), behindKey(from), func(key, value []byte) error {
			if !bytes.Equal(key, behindKey(next)) {
				t.Fatalf("scan shows %q, not %q", key, behindKey(next))
			}
			check(next, value, true)
			next++
			if next-from == n {
				return ErrStop
			}
			return nil
		})
		if err != nil {
			return err
		}
		if next == from {
			t.Fatalf("scan from %d shows nothing", from)
		}
		from = next
	}
	return readPast(t, db)
}

// readPast checks the first version of each key, which Badger still has, and the history.
func readPast(t *testing.T, db *DB) error {
	t.Helper()
	v, err := db.ViewAt(behindKeys)
	if err != nil {
		return err
	}
	defer v.Close()
	seen := 0
	check := func(key, value []byte) error {
		i := seen % behindKeys
		seen++
		require.Equal(t, behindKey(i), key)
		require.Equal(t, behindValue(i, uint64(seen)), value)
		return nil
	}
	if err := v.Scan(allKeys, nil, check); err != nil {
		return err
	}
	require.Equal(t, behindKeys, seen)
	for seen = 0; seen < behindIndex; {
		page, _, err := changesPage(t.Context(), db, allKeys, uint64(seen), behindIndex, behindIndex)
		if err != nil {
			return err
		}
		require.NotEmpty(t, page)
		for _, c := range page {
			_ = check(c.Key, c.Value)
		}
	}
	return nil
}

// TestDamageIsNeverShown flips bits anywhere in an engine's files: either
// everything that is read is right, or there is an error.
func TestDamageIsNeverShown(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	whole := behindEngine(t)
	var files []string
	for _, pattern := range []string{
		"*.sst", "*.blob", "*.mem", "*.vlog", "MANIFEST", "state.json", "KEYREGISTRY", "DISCARD",
	} {
		found, err := filepath.Glob(filepath.Join(whole, store.EngineDir, "1", pattern))
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, found...)
	}
	files = append(files, filepath.Join(whole, store.EngineDir, "CURRENT"))
	files = append(files, historyFiles(whole)...)
	r := rand.New(rand.NewPCG(4, 4))
	refused, failed, shortened, unharmed := 0, 0, 0, 0
	for _, path := range files {
		name, err := filepath.Rel(whole, path)
		if err != nil {
			t.Fatal(err)
		}
		inHistory := strings.Contains(name, history.Dir)
		rounds := 1
		if ext := filepath.Ext(name); ext == ".sst" || ext == ".blob" || ext == ".mem" {
			rounds = testkit.Size(2, 6)
		}
		for range rounds {
			dir := t.TempDir()
			copyEngine(t, whole, dir)
			what := flipBit(t, filepath.Join(dir, name), r)
			told := make(damageLog, 1)
			db, err := openBehind(dir, told)
			if err != nil {
				require.False(t, inHistory, "%s: %v", what, err)
				if !errors.Is(err, ErrCorrupt) {
					t.Errorf("%s: %v, not ErrCorrupt", what, err)
				}
				refused++
				continue
			}
			if db.DurableIndex() != behindIndex {
				t.Errorf("%s: the durable index is %d", what, db.DurableIndex())
			}
			t.Log(what)
			switch err := readAll(t, db, r); {
			case err == nil:
				unharmed++
			case inHistory:
				shortened++
				require.ErrorIs(t, err, ErrCompacted, what)
				put(t, db, behindIndex+1, "kv:a", "the engine still works")
			case !errors.Is(err, ErrCorrupt):
				t.Errorf("%s: %v, not ErrCorrupt", what, err)
			default:
				failed++
				told.wait(t)
				if err := readAll(t, db, r); !errors.Is(err, ErrCorrupt) {
					t.Errorf("%s: read on: %v", what, err)
				}
			}
			closeDB(t, db)
			if len(told) == 0 {
				continue
			}
			if _, err := openBehind(dir, told); !errors.Is(err, ErrCorrupt) {
				t.Errorf("%s: the next open: %v", what, err)
			}
		}
	}
	t.Logf("%d refused, %d failed, %d shortened, %d unharmed", refused, failed, shortened, unharmed)
	if refused == 0 || failed == 0 || shortened == 0 {
		t.Error("the test proves nothing")
	}
}

// flipBit flips a bit in the used part of the file.
func flipBit(t *testing.T, path string, r *rand.Rand) (what string) {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	used := len(bytes.TrimRight(b, "\x00"))
	if used == 0 {
		return path + ": empty"
	}
	at := r.IntN(used)
	b[at] ^= 1 << r.IntN(8)
	if err := os.WriteFile(path, b, 0o600); err != nil {
		t.Fatal(err)
	}
	return fmt.Sprintf("%s: byte %d of %d", filepath.Base(path), at, used)
}
