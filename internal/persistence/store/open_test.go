package store

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit"
)

// closedEngine makes an engine with n entries, durable, and closes it.
func closedEngine(t *testing.T, n uint64) (dir string, sum [32]byte) {
	t.Helper()
	dir = t.TempDir()
	s := openTest(t, Options{Dir: dir, Badger: small})
	for i := uint64(1); i <= n; i++ {
		put(t, s, i, fmt.Sprintf("kv:k%d", i%10), fmt.Sprint(i))
	}
	require.NoError(t, s.Live().MakeDurable(t.Context(), n))
	sum = mustDigest(t, s, n)
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	return dir, sum
}

func TestOpenFindsDamage(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	for name, damage := range map[string]func(t *testing.T, root string){
		"CURRENT lost": func(t *testing.T, root string) { t.Helper(); removeFile(t, root, "CURRENT") },
		"CURRENT is nonsense": func(t *testing.T, root string) {
			t.Helper()
			writeText(t, root, "CURRENT", "../../etc")
		},
		"CURRENT names nothing": func(t *testing.T, root string) { t.Helper(); writeText(t, root, "CURRENT", "9\n") },
		"state.json lost":       func(t *testing.T, root string) { t.Helper(); removeFile(t, root, "1/state.json") },
		"state.json is nonsense": func(t *testing.T, root string) {
			t.Helper()
			writeText(t, root, "1/state.json", "{")
		},
		"MANIFEST is nonsense": func(t *testing.T, root string) {
			t.Helper()
			writeText(t, root, "1/MANIFEST", "hello, this is not one")
		},
		"MANIFEST lost": func(t *testing.T, root string) { t.Helper(); removeFile(t, root, "1/MANIFEST") },
		"MANIFEST and state.json lost": func(t *testing.T, root string) {
			t.Helper()
			removeFile(t, root, "1/MANIFEST")
			removeFile(t, root, "1/state.json")
		},
		"a table lost": func(t *testing.T, root string) { t.Helper(); removeFile(t, root, "1/000001.sst") },
		"a table cut off": func(t *testing.T, root string) {
			t.Helper()
			damageTable(t, root, func(b []byte) []byte { return b[:len(b)/2] })
		},
		"a table of three bytes": func(t *testing.T, root string) {
			t.Helper()
			damageTable(t, root, func(b []byte) []byte { return b[:3] })
		},
		"a table with one bit flipped": func(t *testing.T, root string) {
			t.Helper()
			damageTable(t, root, func(b []byte) []byte { b[len(b)/5] ^= 4; return b })
		},
		"a table of zeros": func(t *testing.T, root string) {
			t.Helper()
			damageTable(t, root, func(b []byte) []byte { clear(b); return b })
		},
	} {
		t.Run(name, func(t *testing.T) {
			dir, _ := closedEngine(t, 200)
			damage(t, filepath.Join(dir, EngineDir))
			s, err := start(Options{Dir: dir, Badger: small}, nil)
			if !errors.Is(err, ErrCorrupt) || !strings.Contains(err.Error(), dir) {
				if err == nil {
					_ = s.Close()
				}
				t.Fatalf("%v, want ErrCorrupt with the path", err)
			}
			if err := Reset(dir); err != nil {
				t.Fatal(err)
			}
			s = openTest(t, Options{Dir: dir, Badger: small})
			if s.Live().MaxVersion() != 0 || s.Live().DurableIndex() != 0 || s.Live().Watermark() != 0 {
				t.Fatal("a reset engine is not empty")
			}
			put(t, s, 1, "kv:a", "1")
			left, err := os.ReadDir(s.Root())
			require.NoError(t, err)
			require.Len(t, left, 3, "the damaged engine is still there")
		})
	}
}

func removeFile(t *testing.T, root, name string) {
	t.Helper()
	if err := os.Remove(filepath.Join(root, name)); err != nil {
		t.Fatal(err)
	}
}

func writeText(t *testing.T, root, name, text string) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(root, name), []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

func damageTable(t *testing.T, root string, change func([]byte) []byte) {
	t.Helper()
	path := filepath.Join(root, "1", "000001.sst")
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	writeText(t, root, "1/000001.sst", string(change(b)))
}

// TestOpenTakesEmptyLogs: a crash after Badger truncated a flushed log and before it removed it
// leaves a file of length 0, which Badger itself fails to open.
func TestOpenTakesEmptyLogs(t *testing.T) {
	t.Parallel()
	dir, sum := closedEngine(t, 50)
	writeText(t, filepath.Join(dir, EngineDir), "1/00003.mem", "")
	writeText(t, filepath.Join(dir, EngineDir), "1/00009.mem", "")
	writeText(t, filepath.Join(dir, EngineDir), "1/000005.vlog", "")
	s := openTest(t, Options{Dir: dir, Badger: small})
	if mustDigest(t, s, 50) != sum {
		t.Fatal("another state")
	}
}

// A compaction loses a table when files or inodes run out. The engine cannot write its state then.
func TestDamageThatCannotBeRecordedIsNotForgotten(t *testing.T) {
	dir := t.TempDir()
	s := openTest(t, Options{Dir: dir, Badger: small})
	put(t, s, 1, "kv:a", "x")
	d := s.Live()
	obstacle := filepath.Join(d.path, stateFile+".tmp")
	require.NoError(t, os.Mkdir(obstacle, 0o700))
	_ = d.guard.Report(fmt.Errorf("%w: a table is lost", ErrCorrupt))
	closeStore(t, s)
	require.NoError(t, os.Remove(obstacle))

	s, err := start(Options{Dir: dir, Badger: small}, nil)
	if err == nil {
		closeStore(t, s)
	}
	require.ErrorIs(t, err, ErrCorrupt)
}

func TestTheBlockCacheWaitsForCompressedTables(t *testing.T) {
	const wanted = 8 << 20
	dir := t.TempDir()
	s := openTest(t, Options{Dir: dir, Badger: DefaultBadgerOptions()})
	put(t, s, 1, "kv:key", "value")
	replaceByItself(t, s) // writes a plain table
	require.NoError(t, s.Close())

	compressed := Options{Dir: dir, Badger: BadgerOptions{BlockCacheSize: wanted}}
	s = openTest(t, compressed)
	require.EqualValues(t, 1, s.Live().bdb.Opts().BlockCacheSize)
	replaceByItself(t, s)
	require.NoError(t, s.Close())

	s = openTest(t, compressed)
	require.EqualValues(t, wanted, s.Live().bdb.Opts().BlockCacheSize)
}
