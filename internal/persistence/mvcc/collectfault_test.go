//go:build failpoints

package mvcc

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/disk/filesys"
	"github.com/neogan74/konsul/internal/failpoint"
	"github.com/neogan74/konsul/internal/persistence/store"
)

var collectionPoints = []string{"collect.after-scan", "collect.after-copy", "collect.after-sync", "collect.after-list"}

// beforeCopy follows the check of the free space, so a full disk fails the copy itself.
const beforeCopy = "collect.after-create"

// TestPowerCutDuringACollection cuts the power after each step, and after the last one.
func TestPowerCutDuringACollection(t *testing.T) {
	points := append([]string{"durable.after-blobs", "durable.after-state", afterCollection}, collectionPoints...)
	for _, kind := range fileSystems {
		d := newDisk(t, kind)
		for _, point := range points {
			// A file system may store the changes of a directory before the data of its files.
			for _, namesSurvive := range []bool{true, false} {
				t.Logf("%s: power cut at %s; the names survive: %t", kind, point, namesSurvive)
				dir := filepath.Join(d.mount, fmt.Sprint(point, namesSurvive))
				applyUntil(t, dir, point)
				if namesSurvive {
					require.NoError(t, filesys.Sync(filepath.Join(dir, store.EngineDir, "1")))
				}
				d.cutPower()
				d.replug()
				judge(t, dir, 0)
			}
		}
	}
}

// actions has a function for some failpoints.
type actions map[string]func()

func (actions) Applying(failpoint.Entry) {}

func (a actions) Hit(name string) {
	if action := a[name]; action != nil {
		action()
	}
}

// collectWith collects garbage, and calls action at a failpoint. The test must not be parallel.
func collectWith(t *testing.T, db *DB, point string, action func()) error {
	t.Helper()
	reached := false
	failpoint.Intercept(actions{point: sync.OnceFunc(func() {
		reached = true
		action()
	})})
	defer failpoint.Intercept(actions{})
	_, err := db.CollectGarbage(t.Context())
	require.True(t, reached, "the collection does not reach %s: %v", point, err)
	return err
}

// An engine with garbage has one file of blobs. Its first blob is needed, and most others are not.
const garbageIndex = 40

func largeValue(index uint64) []byte { return randomBytes(index, 20_000) }

func openWithGarbage(t *testing.T, o Options) *DB {
	t.Helper()
	o.Badger = small
	db := openTest(t, o)
	put(t, db, 1, "kv:needed", string(largeValue(1)))
	for i := uint64(2); i <= garbageIndex; i++ {
		put(t, db, i, "kv:overwritten", string(largeValue(i)))
	}
	require.NoError(t, db.MakeDurable(t.Context(), garbageIndex))
	db.AdvanceWatermark(garbageIndex)
	return db
}

func blobPaths(dir string) []string {
	paths, _ := filesys.Glob(dir, store.EngineDir+"/*/*.blob") // the pattern is valid
	return paths
}

// Checkpoints pass the same failpoint, so a child cannot be killed at this step.
func TestAListIsStoredBeforeItsOldFilesAreRemoved(t *testing.T) {
	dir, killed := t.TempDir(), t.TempDir()
	db := openWithGarbage(t, Options{Dir: dir, History: noDelay})
	require.NoError(t, collectWith(t, db, "write.1/state.json", func() { copyEngine(t, dir, killed) }))
	files := blobPaths(killed)
	restarted := openTest(t, Options{Dir: killed, Badger: small})
	require.Equal(t, mustDigest(t, db, garbageIndex), mustDigest(t, restarted, garbageIndex))
	require.Len(t, files, 2, "the source and the copy")
}

// Another program takes the last byte. That is no damage: reads continue, a start finds all blobs,
// and the next collection completes the work.
func TestDiskFullDuringACollection(t *testing.T) {
	for _, kind := range fileSystems {
		d := newDisk(t, kind)
		for _, point := range append([]string{beforeCopy}, collectionPoints...) {
			t.Run(kind+"/"+point, func(t *testing.T) {
				dir := filepath.Join(d.mount, point)
				db := openWithGarbage(t, Options{Dir: dir})
				want := mustDigest(t, db, garbageIndex)
				var ballast string
				err := collectWith(t, db, point, func() { ballast = d.fill() })
				t.Log("the collection returns", err)
				require.NotErrorIs(t, err, ErrCorrupt)
				if point == beforeCopy {
					require.ErrorIs(t, err, syscall.ENOSPC)
					require.Len(t, blobPaths(dir), 1, "the unfinished copy stays")
				}
				require.Equal(t, want, mustDigest(t, db, garbageIndex))
				killed := t.TempDir()
				copyEngine(t, dir, killed)
				require.Equal(t, want, mustDigest(t, openTest(t, Options{Dir: killed, Badger: small}), garbageIndex))

				require.NoError(t, os.Truncate(ballast, 0)) // XFS frees a removed file only later
				_, err = db.CollectGarbage(t.Context())
				require.NoError(t, err)
				require.Equal(t, want, mustDigest(t, db, garbageIndex))
				require.Len(t, blobPaths(dir), 1)
				require.Less(t, filesys.Usage(blobPaths(dir)[0]), int64(200_000), "the garbage stays")
			})
		}
	}
}

// A bit of a needed blob flips in the newest file, which is the source or the copy.
func TestDamageDuringACollection(t *testing.T) {
	for _, point := range collectionPoints {
		t.Run(point, func(t *testing.T) {
			dir, told := t.TempDir(), make(damageLog, 1)
			db := openWithGarbage(t, Options{Dir: dir, Damaged: told.note})
			err := collectWith(t, db, point, func() {
				paths := blobPaths(dir)
				newest := paths[len(paths)-1]
				content, err := os.ReadFile(newest)
				require.NoError(t, err)
				content[bytes.Index(content, largeValue(1))] ^= 1
				require.NoError(t, os.WriteFile(newest, content, 0o600))
			})
			if point == "collect.after-scan" {
				require.ErrorIs(t, err, ErrCorrupt, "the collection has copied a damaged blob")
			}
			_, _, err = db.Digest(t.Context(), garbageIndex)
			require.ErrorIs(t, err, ErrCorrupt, "a damaged blob was served")
			told.wait(t)
			closeDB(t, db)
			_, err = openBehind(dir, told)
			require.ErrorIs(t, err, ErrCorrupt)
		})
	}
}

// The engine without a key shows that the search finds a value.
func TestACollectionWritesNothingInTheClear(t *testing.T) {
	for _, key := range [][]byte{nil, randomBytes(0, 32)} {
		o := Options{Dir: t.TempDir(), EncryptionKey: key, Badger: small}
		db := openWithGarbage(t, o)
		want := mustDigest(t, db, garbageIndex)
		var inTheClear []bool
		require.NoError(t, collectWith(t, db, "collect.after-sync", func() {
			for _, path := range blobPaths(o.Dir) {
				content, err := os.ReadFile(path)
				require.NoError(t, err)
				inTheClear = append(inTheClear,
					bytes.Contains(content, largeValue(1)[:32]) || bytes.Contains(content, []byte("needed")))
			}
		}))
		require.Equal(t, []bool{key == nil, key == nil}, inTheClear, "the source and the copy")
		closeDB(t, db)
		require.Equal(t, want, mustDigest(t, openTest(t, o), garbageIndex))
	}
}
