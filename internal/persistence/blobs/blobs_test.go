package blobs

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/persistence/badgerfiles"
	"github.com/neogan74/konsul/internal/testkit"
)

func TestMain(m *testing.M) { testkit.Main(m) }

var encryptionKey = bytes.Repeat([]byte{7}, 32)

// engine is the Owner of some Files. Its watermark and its durable index follow each checkpoint.
type engine struct {
	*Files
	t   *testing.T
	key []byte

	version, durable uint64
	stubs            map[string]uint64
	list             []uint32
	maxGarbage       int64
	copyErr, listErr error
}

func newEngine(t *testing.T, dir string, key []byte) *engine {
	t.Helper()
	files, err := Open(dir, key, nil, 0)
	require.NoError(t, err)
	e := &engine{Files: files, t: t, key: key, stubs: map[string]uint64{}, list: files.List()}
	t.Cleanup(func() { e.Close() })
	return e
}

func (e *engine) ScanStubs(fn func([]byte, uint64)) (uint64, error) {
	for key, version := range e.stubs {
		fn([]byte(key), version)
	}
	return e.durable, nil
}

func (e *engine) MaxGarbage(int64) int64 { return e.maxGarbage }
func (e *engine) BeforeCopy() error      { return e.copyErr }

func (e *engine) StoreList() error {
	if e.listErr == nil {
		e.list = e.List()
	}
	return e.listErr
}

const recordLen = 5000

// recordAt returns a record that does not compress.
func recordAt(version uint64) []byte {
	record := make([]byte, recordLen)
	_, _ = rand.NewChaCha8([32]byte{byte(version), byte(version >> 8)}).Read(record)
	return record
}

// write writes some keys, and takes a checkpoint.
func (e *engine) write(keys ...string) {
	e.t.Helper()
	for _, key := range keys {
		e.version++
		e.stubs[key] = e.version
		require.NoError(e.t, e.Put([]byte(key), e.version, recordAt(e.version)))
	}
	require.NoError(e.t, e.Sync())
	require.NoError(e.t, e.StoreList())
	e.durable = e.version
}

func (e *engine) restart() {
	e.t.Helper()
	e.Close()
	files, err := Open(e.dir, e.key, e.list, e.durable)
	require.NoError(e.t, err)
	e.Files = files
}

// check reads all keys, and compares the files on the disk.
func (e *engine) check(numbers ...uint32) {
	e.t.Helper()
	for key, version := range e.stubs {
		record, err := e.Get([]byte(key), version)
		require.NoError(e.t, err)
		require.True(e.t, bytes.Equal(recordAt(version), record), key)
	}
	var want []string
	for _, number := range numbers {
		want = append(want, filePath(e.dir, number))
	}
	paths, err := filepath.Glob(filepath.Join(e.dir, "*"))
	require.NoError(e.t, err)
	require.Equal(e.t, want, paths)
}

func TestRecordsAreCompressedAndEncrypted(t *testing.T) {
	for _, key := range [][]byte{nil, encryptionKey} {
		e := newEngine(t, t.TempDir(), key)
		records := [][]byte{bytes.Repeat([]byte("text "), 200_000), recordAt(1), bytes.Repeat([]byte("less "), 1000)}
		for i, record := range records {
			require.NoError(t, e.Put([]byte("the key"), uint64(i), record))
		}
		require.NoError(t, e.Sync())
		for i, want := range records {
			record, release, err := e.Borrow([]byte("the key"), uint64(i))
			require.NoError(t, err)
			require.True(t, bytes.Equal(want, record))
			release()
		}
		content, err := os.ReadFile(filePath(e.dir, 1))
		require.NoError(t, err)
		require.Less(t, len(content), 2*recordLen)
		require.Equal(t, key == nil, bytes.Contains(content, recordAt(1)))
		plain := newCodec(nil)
		guess := plain.name([]byte("the key"), 1)
		require.Equal(t, key == nil, bytes.Contains(content, guess[:]))
		_, err = e.Get([]byte("the key"), 9)
		require.ErrorIs(t, err, badgerfiles.ErrCorrupt)
	}
}

func TestAllDamageIsFound(t *testing.T) {
	e := newEngine(t, t.TempDir(), nil)
	require.NoError(t, e.Put([]byte("a"), 1, make([]byte, recordLen)))
	require.NoError(t, e.Put([]byte("b"), 1, []byte("not compressed")))
	require.NoError(t, e.Sync())
	refused := func(list ...uint32) {
		t.Helper()
		files, err := Open(e.dir, nil, list, 1)
		if err == nil {
			err = files.Verify(nil, func(int64) error { return nil })
			files.Close()
		}
		require.ErrorIs(t, err, badgerfiles.ErrCorrupt)
	}
	refused() // without a list
	path := filePath(e.dir, 1)
	intact, err := os.ReadFile(path)
	require.NoError(t, err)
	require.NoError(t, os.Rename(path, filePath(e.dir, 2)))
	refused(1)
	refused(2)
	for i := range intact {
		changed := bytes.Clone(intact)
		changed[i] ^= 1 << (i % 8)
		for _, content := range [][]byte{changed, intact[:i], make([]byte, i)} {
			require.NoError(t, os.RemoveAll(path)) // ext4 flushes a file that is overwritten
			require.NoError(t, os.WriteFile(path, content, 0o600))
			refused(1)
		}
	}
}

func TestAStartKeepsOnlyDurableBlobs(t *testing.T) {
	e := newEngine(t, t.TempDir(), nil)
	require.NoError(t, e.Put([]byte("b"), 2, []byte("above the durable index")))
	e.write("a")
	require.NoError(t, e.Put([]byte("c"), 3, []byte("in a file that is not listed")))
	e.restart()
	require.NoError(t, e.Put([]byte("a"), 1, recordAt(1)))
	e.check(1) // the replay of a has written nothing

	e.write("b", "c")
	e.check(1, 2)
	e.restart()
	e.check(1, 2)
	require.NoError(t, e.Collect(e))
	e.restart()
	e.check(2, 3)
	require.EqualValues(t, 3*recordLen, e.Stats().RecordBytes)
}

// faultyDisk fails the next write after all but one byte, or the next sync.
type faultyDisk struct {
	handle
	writeErr, syncErr error
}

func (d *faultyDisk) WriteAt(b []byte, offset int64) (int, error) {
	if d.writeErr == nil {
		return d.handle.WriteAt(b, offset)
	}
	defer func() { d.writeErr = nil }()
	n, _ := d.handle.WriteAt(b[:len(b)-1], offset)
	return n, d.writeErr
}

func (d *faultyDisk) Sync() error {
	defer func() { d.syncErr = nil }()
	return d.syncErr
}

func TestAFailedWriteCanBeRepeated(t *testing.T) {
	e := newEngine(t, t.TempDir(), nil)
	require.NoError(t, e.Put([]byte("a"), 1, recordAt(1)))
	disk := &faultyDisk{handle: e.active.handle, writeErr: syscall.ENOSPC}
	e.active.handle = disk
	require.ErrorIs(t, e.Put([]byte("b"), 2, append(recordAt(8), recordAt(9)...)), syscall.ENOSPC)
	disk.writeErr = syscall.ENOSPC
	require.ErrorIs(t, e.Sync(), syscall.ENOSPC)
	e.write("a", "b")
	e.restart()
	e.check(1)
}

func TestAFailedSyncIsDamage(t *testing.T) {
	e := newEngine(t, t.TempDir(), nil)
	require.NoError(t, e.Put([]byte("a"), 1, recordAt(1)))
	e.active.handle = &faultyDisk{handle: e.active.handle, syncErr: syscall.EIO}
	for range 2 {
		require.ErrorIs(t, e.Sync(), badgerfiles.ErrCorrupt)
	}
	require.Empty(t, e.List())
}

func TestACollectionTakesTheCheapestFilesFirst(t *testing.T) {
	e := newEngine(t, t.TempDir(), encryptionKey)
	e.write("a", "b", "c") // a third becomes garbage
	e.write("d", "e", "f") // two thirds
	e.write("g")           // all
	e.write("a", "d", "e", "g")

	e.copyErr = syscall.ENOSPC
	require.ErrorIs(t, e.Collect(e), syscall.ENOSPC)
	e.check(1, 2, 4)
	e.copyErr = nil
	e.maxGarbage = 2 * recordLen
	require.NoError(t, e.Collect(e))
	e.check(1, 4, 5)
	e.maxGarbage = 0
	require.NoError(t, e.Collect(e))
	e.restart()
	e.check(4, 5, 6)
}

func TestAStepCopiesAtMostOneFile(t *testing.T) {
	var usages []fileUsage
	for range 7 {
		usages = append(usages, fileUsage{
			file:    &file{size: FileBytes},
			live:    FileBytes / 3,
			garbage: FileBytes / 3 * 2,
		})
	}
	steps := planSteps(usages, &engine{}, false)
	require.Len(t, steps, 3)
	require.Len(t, steps[0], 3)
}

func TestFilesStayUntilTheListIsStored(t *testing.T) {
	e := newEngine(t, t.TempDir(), nil)
	e.write("a", "a")
	e.listErr = syscall.ENOSPC
	require.ErrorIs(t, e.Collect(e), syscall.ENOSPC)
	e.check(1, 2)
	e.restart()
	e.check(1)
	require.ErrorIs(t, e.Collect(e), syscall.ENOSPC)
	e.listErr = nil
	require.NoError(t, e.Collect(e))
	e.check(2)
}

// interruptedRead runs a function between the lookup of a blob and its read.
type interruptedRead struct {
	handle
	before func()
}

func (r *interruptedRead) ReadAt(b []byte, offset int64) (int, error) {
	before := r.before
	r.before = func() {}
	before()
	return r.handle.ReadAt(b, offset)
}

func TestAReadFollowsAMovedBlob(t *testing.T) {
	e := newEngine(t, t.TempDir(), nil)
	e.write("a", "a")
	f := e.index.listedFiles()[0]
	f.handle = &interruptedRead{f.handle, func() { require.NoError(t, e.Collect(e)) }}
	e.check(2)
}

func TestReadsAndWritesContinueDuringCollections(t *testing.T) {
	for _, dir := range []string{t.TempDir(), ""} {
		e := newEngine(t, dir, encryptionKey)
		e.write("kept")
		var stop atomic.Bool
		var wg sync.WaitGroup
		wg.Go(func() {
			const aboveWatermark = 1 << 20
			for i := uint64(0); !stop.Load(); i++ {
				version := aboveWatermark + i%200
				putErr := e.Put([]byte("new"), version, recordAt(version))
				verifyErr := e.Verify(nil, func(int64) error { return nil })
				record, getErr := e.Get([]byte("new"), aboveWatermark)
				if putErr != nil || verifyErr != nil || !bytes.Equal(record, recordAt(aboveWatermark)) {
					t.Error(putErr, verifyErr, getErr)
					return
				}
			}
		})
		for i := range 20 {
			e.write("hot", fmt.Sprint(i))
			if err := e.Collect(e); err != nil {
				t.Error(err)
			}
		}
		stop.Store(true)
		wg.Wait()
	}
}
