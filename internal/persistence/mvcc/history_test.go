package mvcc

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/persistence/history"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/persistence/store"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

// historyFiles returns the paths of the history's files in a data directory.
func historyFiles(dir string) []string {
	paths, _ := filepath.Glob(filepath.Join(dir, store.EngineDir, history.Dir, "*", "*")) // the pattern is valid
	return paths
}

// putAnnotated applies an entry that writes a stored key, and annotates it with the current time.
func putAnnotated(t *testing.T, db *DB, key, value string) {
	t.Helper()
	index := db.Published() + 1
	u := db.NewUpdate(index)
	tx := u.At(index)
	tx.Set([]byte(key), []byte(value))
	require.NoError(t, tx.Annotate(&record.Annotation{Time: record.WallMicros(time.Now())}))
	_, err := u.Commit(index)
	require.NoError(t, err)
}

func dropHistoryAt(t *testing.T, db *DB, index uint64) {
	t.Helper()
	u := db.NewUpdate(index)
	require.NoError(t, u.At(index).Annotate(&record.Annotation{DroppedAt: index}))
	_, err := u.Commit(index)
	require.NoError(t, err)
}

func valueAt(db *DB, key string, index uint64) (string, error) {
	v, err := db.ViewAt(index)
	if err != nil {
		return "", err
	}
	defer v.Close()
	value, _, err := v.Get([]byte(key))
	return string(value), err
}

func requireValueAt(t *testing.T, db *DB, key string, index uint64, want string) {
	t.Helper()
	got, err := valueAt(db, key, index)
	require.NoError(t, err)
	require.Equal(t, want, got)
}

func requireCompactedAt(t *testing.T, db *DB, key string, index uint64) {
	t.Helper()
	_, err := valueAt(db, key, index)
	require.ErrorIs(t, err, ErrCompacted)
}

// applyLimits raises the GC watermark and waits until the logs are trimmed. It needs a bubble.
func applyLimits(t *testing.T, db *DB) {
	t.Helper()
	advanceWatermark(t, db)
	time.Sleep(2 * time.Second) // the history is trimmed once a second
}

// churn adds about so many KB to the history of a key.
func churn(t *testing.T, db *DB, key string, kilobytes int) {
	t.Helper()
	for range kilobytes {
		putAnnotated(t, db, key, string(randomBytes(db.Published(), 1000)))
		time.Sleep(time.Millisecond)
	}
	applyLimits(t, db)
}

func TestHeartbeatsAddNothingToTheHistory(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		db := openTest(t, Options{Dir: t.TempDir(), Badger: small, History: noDelay})
		putAnnotated(t, db, "kv:a", "first")
		applyLimits(t, db)
		size := db.history.Size()
		require.Positive(t, size)
		churn(t, db, keys.LeasePrefix+"a", 20)
		require.Equal(t, size, db.history.Size())
		putAnnotated(t, db, "kv:a", "second")
		advanceWatermark(t, db)
		requireValueAt(t, db, "kv:a", 10, "first")
	})
}

var smallHistory = History{NoWatermarkDelay: true, Limits: history.Limits{MinBytes: 64 << 10}}

func TestAFlappingRegistryLeavesTheHistoryOfKeysAlone(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		db := openTest(t, Options{InMemory: true, Badger: small, History: smallHistory})
		putAnnotated(t, db, "kv:a", "first")
		putAnnotated(t, db, "kv:a", "second")
		churn(t, db, "svc:web/1", 200)
		requireValueAt(t, db, "kv:a", 1, "first")
		requireCompactedAt(t, db, "svc:web/1", 3)
		require.Less(t, db.history.Size(), smallHistory.MinBytes)
	})
}

func TestKeepHistory(t *testing.T) {
	const keep = 10 * time.Second
	first := string(randomBytes(1, 1<<10)) // a small change would stay beside the large ones
	for name, end := range map[string]func(*testing.T, *DB){
		"until its time is over": func(*testing.T, *DB) { time.Sleep(keep) },
		"until the space ends":   func(t *testing.T, db *DB) { churn(t, db, "kv:a", 200) },
		"until a drop":           func(t *testing.T, db *DB) { dropHistoryAt(t, db, db.Published()+1) },
	} {
		bubble.Run(t, name, func(t *testing.T) {
			db := openTest(t, Options{InMemory: true, Badger: small, History: smallHistory})
			putAnnotated(t, db, "kv:a", first)
			db.history.Keep(1, keep)
			db.history.Keep(90, keep) // another caller needs less
			churn(t, db, "kv:a", 100)
			requireValueAt(t, db, "kv:a", 1, first)
			open, err := db.ViewAt(1)
			require.NoError(t, err)
			defer open.Close()

			end(t, db)
			applyLimits(t, db)
			requireCompactedAt(t, db, "kv:a", 1)
			_, _, err = open.Get([]byte("kv:a"))
			require.ErrorIs(t, err, ErrCompacted)
		})
	}
}

// The engine is closed between its writes, because Badger's timers make a month in a bubble slow.
func TestTheHistoryReachesBackThirtyDays(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		const day = 24 * time.Hour
		o := Options{Dir: t.TempDir(), Badger: small, History: noDelay}
		now := time.Now().Add(60 * day)
		ago := func(days time.Duration) time.Time { return now.Add(-days * day) }
		for _, days := range []time.Duration{60, 31, 29, 7} {
			time.Sleep(time.Until(ago(days)))
			db := openTest(t, o)
			putAnnotated(t, db, "kv:a", fmt.Sprintf("%d days ago", days))
			applyLimits(t, db)
			closeDB(t, db)
		}
		time.Sleep(time.Until(now))
		db := openTest(t, o)
		applyLimits(t, db)
		v := db.mustView(t)
		for days, want := range map[time.Duration]string{
			30: "31 days ago",
			29: "29 days ago",
			8:  "29 days ago",
			0:  "7 days ago",
		} {
			index, err := v.IndexAt(ago(days))
			require.NoError(t, err)
			requireValueAt(t, db, "kv:a", index, want)
		}
		_, err := v.IndexAt(ago(32))
		require.ErrorIs(t, err, ErrCompacted)
		report, err := db.history.Report()
		require.NoError(t, err)
		require.EqualValues(t, 2, report.Oldest)
		require.WithinDuration(t, ago(31), report.OldestTime, time.Second)
	})
}

func TestADroppedHistoryIsGone(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	const secret = "Zq8#vK2!xW"
	begin := func(t *testing.T, o Options) *DB {
		db := openTest(t, o)
		putAnnotated(t, db, "kv:a", secret)
		putAnnotated(t, db, "kv:a", "second")
		advanceWatermark(t, db)
		return db
	}
	install := func(t *testing.T, db *DB, change func(leader *DB)) {
		leader := begin(t, Options{InMemory: true, Badger: small})
		change(leader)
		_, err := db.Replace(t.Context(), bytes.NewReader(takeSnapshot(t, leader, 3, testSnapshotHeader)))
		require.NoError(t, err)
	}
	for name, drop := range map[string]func(*testing.T, *DB){
		"by an entry": func(t *testing.T, db *DB) { dropHistoryAt(t, db, 3) },
		"by a snapshot after that entry": func(t *testing.T, db *DB) {
			install(t, db, func(leader *DB) { dropHistoryAt(t, leader, 3) })
		},
		"by a restore": func(t *testing.T, db *DB) {
			reset, err := keys.EncodeRecord(&record.Reset{Index: 3})
			require.NoError(t, err)
			install(t, db, func(leader *DB) { put(t, leader, 3, string(keys.ResetKey()), string(reset)) })
		},
	} {
		t.Run(name, func(t *testing.T) {
			o := Options{Dir: t.TempDir(), Badger: small}
			hasSecret := func(path string) bool {
				content, err := os.ReadFile(path)
				require.NoError(t, err)
				return bytes.Contains(content, []byte(secret))
			}
			db := begin(t, o)
			require.True(t, slices.ContainsFunc(historyFiles(o.Dir), hasSecret))
			drop(t, db)
			requireCompactedAt(t, db, "kv:a", 2)
			_, _, err := changesPage(t.Context(), db, allKeys, 0, 2, 10)
			require.ErrorIs(t, err, ErrCompacted)

			putAnnotated(t, db, "kv:a", "third")
			advanceWatermark(t, db)
			require.EqualValues(t, 3, db.Watermark(), "the delay must not keep dropped versions")
			require.False(t, slices.ContainsFunc(historyFiles(o.Dir), hasSecret))
			closeDB(t, db)
			o.History = noDelay
			db = openTest(t, o)
			advanceWatermark(t, db)
			require.EqualValues(t, 3, db.history.Start())
			requireValueAt(t, db, "kv:a", 3, "second")
		})
	}
}
