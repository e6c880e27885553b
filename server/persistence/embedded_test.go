package persistence_test

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/neogan74/konsul/internal/disk/filesys"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/datadir"
	"github.com/neogan74/konsul/raftstore/raftstoretest"
	"github.com/neogan74/konsul/server/persistence"
)

func open(t *testing.T, cfg persistence.Config) persistence.Engine {
	t.Helper()
	e, err := persistence.NewEngine(cfg, nil)
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, e.Close()) })
	return e
}

func openMemory(t *testing.T) persistence.Engine {
	t.Helper()
	return open(t, persistence.Config{})
}

func openBadger(t *testing.T, dir string, syncWrites bool) persistence.Engine {
	t.Helper()
	return open(t, persistence.Config{
		Enabled: true, Type: "badger", DataDir: dir, SyncWrites: syncWrites, WALEnabled: true,
	})
}

func TestMemoryEngine(t *testing.T) {
	t.Parallel()
	runSuite(t, openMemory)
}

func TestBadgerEngine(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	for _, syncWrites := range []bool{false, true} {
		t.Run(fmt.Sprint("SyncWrites=", syncWrites), func(t *testing.T) {
			t.Parallel()
			runSuite(t, func(t *testing.T) persistence.Engine {
				t.Helper()
				return openBadger(t, t.TempDir(), syncWrites)
			})
		})
	}
}

func TestEngineKeepsDataAcrossReopening(t *testing.T) {
	dir := t.TempDir()
	for round := range 3 {
		e := openBadger(t, dir, true)
		for i, key := range oddKeys() {
			if round > 0 {
				value, err := e.Get(key)
				if err != nil || string(value) != strings.Repeat("v", i+round-1) {
					t.Fatalf("round %d, key %.20q: %.20q, %v", round, key, value, err)
				}
			}
			if err := e.Set(key, []byte(strings.Repeat("v", i+round))); err != nil {
				t.Fatal(err)
			}
		}
		if err := e.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

func TestClosedEngineSaysSo(t *testing.T) {
	e := openBadger(t, t.TempDir(), false)
	tx, err := e.BeginTx()
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(tx.Set("a", nil), e.Close(), e.Close()); err != nil {
		t.Fatal(err)
	}
	_, getErr := e.Get("a")
	_, listErr := e.List("")
	_, beginErr := e.BeginTx()
	for name, err := range map[string]error{
		"Get":         getErr,
		"List":        listErr,
		"BeginTx":     beginErr,
		"Set":         e.Set("a", nil),
		"Delete":      e.Delete("a"),
		"Commit":      tx.Commit(),
		"BatchSet":    e.BatchSet(map[string][]byte{"a": nil}),
		"BatchDelete": e.BatchDelete([]string{"a"}),
	} {
		if !errors.Is(err, mvcc.ErrClosed) {
			t.Errorf("%s: %v, want ErrClosed", name, err)
		}
	}
}

func TestNewEngineChecksItsConfig(t *testing.T) {
	dir := t.TempDir()
	good := persistence.Config{Enabled: true, Type: "badger", DataDir: dir, SyncWrites: true}
	for name, change := range map[string]func(*persistence.Config){
		"unknown type": func(c *persistence.Config) { c.Type = "sqlite" },
		"no type":      func(c *persistence.Config) { c.Type = "" },
		"no directory": func(c *persistence.Config) { c.DataDir = "" },
		"not enabled":  func(c *persistence.Config) { c.Enabled = false },
		"only DataDir": func(c *persistence.Config) { *c = persistence.Config{DataDir: dir} },
	} {
		cfg := good
		change(&cfg)
		if e, err := persistence.NewEngine(cfg, nil); !errors.Is(err, mvcc.ErrBadConfig) {
			t.Errorf("%s: %v, %v, want ErrBadConfig", name, e, err)
		}
	}
	if _, err := os.Stat(filepath.Join(dir, "engine")); err == nil {
		t.Error("a refused configuration made files")
	}
	for name, c := range map[string]struct {
		cfg    persistence.Config
		memory bool
	}{
		"badger":           {good, false},
		"memory":           {persistence.Config{Enabled: true, Type: "memory"}, true},
		"disabled badger":  {persistence.Config{Type: "badger"}, true},
		"memory by choice": {persistence.Config{Type: "memory", DataDir: dir}, true},
		"the zero Config":  {persistence.Config{}, true},
	} {
		e, err := persistence.NewEngine(c.cfg, hclog.NewNullLogger())
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if _, memory := e.(*persistence.MemoryEngine); memory != c.memory {
			t.Errorf("%s: got a %T", name, e)
		}
		if err := e.Close(); err != nil {
			t.Error(err)
		}
	}
}

func TestAStoreSyncsUnlessTheProgramChoosesOtherwise(t *testing.T) {
	for _, c := range []struct{ syncWrites, walEnabled, syncs bool }{
		{false, false, true}, {true, false, true}, {true, true, true}, {false, true, false},
	} {
		dir := t.TempDir()
		open(t, persistence.Config{
			Enabled: true, Type: "badger", DataDir: dir, SyncWrites: c.syncWrites, WALEnabled: c.walEnabled,
		})
		require.Equal(t, !c.syncs, datadir.Unsynced(dir), "%+v", c)
	}
	for _, syncWrites := range []bool{false, true} {
		dir := t.TempDir()
		e, err := persistence.NewBadgerEngine(dir, syncWrites, nil)
		require.NoError(t, err)
		require.Equal(t, !syncWrites, datadir.Unsynced(dir))
		require.NoError(t, e.Close())
	}
}

// descriptors returns the files and sockets that this process has open.
func descriptors(t *testing.T) string {
	t.Helper()
	links, err := filepath.Glob("/proc/self/fd/*")
	require.NoError(t, err)
	var targets []string
	for _, link := range links {
		target, _ := os.Readlink(link) // that of the directory itself is closed by now
		targets = append(targets, target)
	}
	return strings.Join(targets, "\n")
}

func TestAnEngineOpensNoSocketAndLeavesNothingBehind(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("needs /proc")
	}
	defer goleak.VerifyNone(t, goleak.IgnoreCurrent())
	sockets := strings.Count(descriptors(t), "socket:")
	dir := t.TempDir()
	for _, e := range []persistence.Engine{openMemory(t), openBadger(t, dir, true)} {
		testBackup(t, e)
		require.Contains(t, descriptors(t), dir)
		require.LessOrEqual(t, strings.Count(descriptors(t), "socket:"), sockets)
		require.NoError(t, e.Close())
	}
	require.NotContains(t, descriptors(t), dir)
}

// The bubble's clock counts only waits for timers, such as that of an election.
func TestAnEngineOpensWithoutWaiting(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		for range 2 {
			begin := time.Now()
			e := openBadger(t, dir, false)
			require.Less(t, time.Since(begin), 100*time.Millisecond)
			require.NoError(t, e.Close())
		}
	})
}

func TestATTLCountsOnlyWhileTheEngineIsOpen(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		for run := range 3 {
			e := openBadger(t, dir, false)
			if run == 0 {
				mustSetService(t, e, "web", "x", time.Second)
			}
			time.Sleep(400 * time.Millisecond)
			if run < 2 {
				wantService(t, e, "web", "x")
			} else {
				wantNoService(t, e, "web", persistence.ErrServiceExpired)
			}
			require.NoError(t, e.Close())
			time.Sleep(time.Hour)
		}
	})
}

// contents returns the mode, the time and the checksum of everything in dir.
func contents(t *testing.T, dir string) map[string]string {
	t.Helper()
	files := map[string]string{}
	require.NoError(t, filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
		require.NoError(t, err)
		var data []byte
		if !info.IsDir() {
			data, err = os.ReadFile(path)
		}
		files[path] = fmt.Sprint(info.Mode(), info.ModTime(), sha256.Sum256(data))
		return err
	}))
	return files
}

func TestAnEngineRefusesTheDirectoryOfANode(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		small := func(_ int, c *raftstore.Config) { c.SegmentSize = 1 << 20 }
		node := raftstoretest.New(t, 3, small).Followers()[0]
		require.NoError(t, node.Store.Close())
		dir := node.Config.DataDir
		for _, lost := range []string{"nothing", "cluster.json", "node-id"} {
			require.NoError(t, os.RemoveAll(filepath.Join(dir, lost)))
			before := contents(t, dir)
			_, err := persistence.NewBadgerEngine(dir, true, nil)
			require.ErrorIs(t, err, persistence.ErrNodeDirectory, "after the loss of %s", lost)
			require.Equal(t, before, contents(t, dir))
		}
	})
}

func TestANodeRefusesTheDirectoryOfAnEngine(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	require.NoError(t, openBadger(t, dir, true).Close())
	before := contents(t, dir)
	_, err := raftstore.Open(raftstore.Config{DataDir: dir})
	require.ErrorIs(t, err, datadir.ErrWrongOwner)
	_, err = raftstore.Open(raftstore.Config{DataDir: dir, NodeID: datadir.EmbeddedID})
	require.ErrorIs(t, err, raftstore.ErrBadConfig)
	require.Equal(t, before, contents(t, dir))
}

// A node would refuse the writes that do not fit into its queue, and the second restore.
func TestCallersOfAnEmbeddedStoreWait(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	e := openBadger(t, t.TempDir(), true)
	path := filepath.Join(t.TempDir(), "backup.snap")
	require.NoError(t, e.Backup(path))
	var wg sync.WaitGroup
	for range 3 {
		wg.Go(func() { assert.NoError(t, e.Restore(path)) })
	}
	for i := range testkit.Size(2_000, 50_000) {
		wg.Go(func() { assert.NoError(t, e.Set(fmt.Sprint(i), nil)) })
	}
	wg.Wait()
}

// damagedEngine returns the directory of a closed engine with the keys 0 to 9, and others. The
// value of key 5 is overwritten in the file that matches pattern.
func damagedEngine(t *testing.T, pattern string, others ...string) string {
	t.Helper()
	dir := t.TempDir()
	e := openBadger(t, dir, false)
	for i := range 10 {
		mustSet(t, e, fmt.Sprint(i), numberedValue(i))
	}
	for _, key := range others {
		mustSet(t, e, key, numberedValue(0))
	}
	require.NoError(t, e.Close())
	paths, err := filepath.Glob(filepath.Join(dir, pattern))
	require.NoError(t, err)
	require.Len(t, paths, 1)
	data, err := os.ReadFile(paths[0])
	require.NoError(t, err)
	at := bytes.Index(data, []byte(numberedValue(5)))
	clear(data[at : at+100])
	require.NoError(t, os.WriteFile(paths[0], data, 0o600))
	return dir
}

// numberedValue fills a third of a block of a table.
func numberedValue(i int) string { return strings.Repeat(fmt.Sprint(i), 3000) }

// A node would end its process.
func TestADamagedTableIsAnErrorUntilTheEngineIsOpenedAgain(t *testing.T) {
	for _, finder := range []string{"read", "write"} {
		bubble.Run(t, finder, func(t *testing.T) { // its clock keeps the scrubber from being first
			// A start reads the first and the last block of the table, so other keys fill them.
			dir := damagedEngine(t, "engine/*/*.sst", strings.Fields("+a +b +c +d +e +f a b c d e f")...)
			e := openBadger(t, dir, false)
			if finder == "write" {
				require.ErrorIs(t, e.Set("5", []byte(numberedValue(5))), persistence.ErrOutcomeUnknown)
			}
			_, err := e.Get("5")
			require.ErrorIs(t, err, persistence.ErrCorrupt)
			bubble.Tick() // another goroutine halts the store
			require.ErrorIs(t, e.Set("0", nil), persistence.ErrCorrupt)
			require.NoError(t, e.Close())

			e = openBadger(t, dir, false)
			for i := range 10 {
				wantValue(t, e, fmt.Sprint(i), numberedValue(i))
			}
		})
	}
}

// The mark makes the next start rebuild the tables, which only a crash should cause.
func TestADirectoryIsMarkedAsUnsyncedUntilClose(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for _, syncWrites := range []bool{false, true} {
		e := openBadger(t, dir, syncWrites)
		require.Equal(t, !syncWrites, datadir.Unsynced(dir))
		require.NoError(t, e.Close())
		require.False(t, datadir.Unsynced(dir))
	}
}

func TestAGapInTheLogIsDamageUnlessAPowerCutExplainsIt(t *testing.T) {
	t.Parallel()
	dir := damagedEngine(t, "raft/*.wal")
	require.NoError(t, datadir.SetUnsynced(dir, true))
	_, err := persistence.NewBadgerEngine(dir, false, nil)
	require.ErrorIs(t, err, persistence.ErrCorrupt, "the checkpoint has synced the entry")

	require.NoError(t, os.Remove(filepath.Join(dir, "checkpoint.json")))
	wantList(t, openBadger(t, dir, true), "", "0", "1", "2", "3", "4")
}

func TestALogThatIsCutAfterCloseIsDamage(t *testing.T) {
	t.Parallel()
	dir := damagedEngine(t, "raft/*.wal")
	segments, err := filesys.Glob(dir, "raft/*.wal")
	require.NoError(t, err)
	require.NoError(t, os.Truncate(segments[0], 10_000))
	_, err = persistence.NewBadgerEngine(dir, false, nil)
	require.ErrorIs(t, err, persistence.ErrCorrupt)
}

func TestShortRunsDoNotFillTheDisk(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	dir := t.TempDir()
	for range testkit.Size(6, 20) {
		e := openBadger(t, dir, false)
		for range 16 { // 8 MiB
			require.NoError(t, e.Set("a", make([]byte, persistence.MaxValueLen)))
		}
		require.NoError(t, e.Close())
		require.Less(t, filesys.Usage(dir), int64(100<<20))
	}
}

func TestTheDirectoryBelongsToTheProgram(t *testing.T) {
	root := t.TempDir()
	t.Chdir(root)
	const dir = "data["
	own := filepath.Join(root, dir, "report.tmp")
	require.NoError(t, errors.Join(os.Mkdir(dir, 0o700), os.WriteFile(own, nil, 0o600)))
	e := openBadger(t, dir, false)
	t.Chdir(t.TempDir())
	testBackup(t, e)
	require.FileExists(t, own)
}
