package mvcc

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/dgraph-io/badger/v4"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/persistence/store"
	"github.com/neogan74/konsul/internal/snapshot"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

// The store's scrubber begins after firstScrubDelay, and rests for scrubPause after each pass.
const (
	firstScrubDelay = 2 * time.Second
	scrubPause      = time.Minute
)

// twoLevels returns the directory of a closed engine whose keys have one version in the lowest
// level, and a newer one on level zero.
func twoLevels(t *testing.T) Options {
	t.Helper()
	o := Options{
		Dir:                t.TempDir(),
		Badger:             store.BadgerOptions{ValueLogFileSize: smallValueLog, NoBlobs: true},
		VerifyInBackground: true,
	}
	db := openTest(t, o)
	for index := uint64(1); index <= 6; index++ {
		put(t, db, index, fmt.Sprint("kv:", index%3), string(randomBytes(index, 300_000)))
		if index == 3 {
			replaceByItself(t, db)
		}
	}
	require.NoError(t, db.MakeDurable(t.Context(), 6))
	closeDB(t, db)
	return o
}

// A block is damaged long after the start. Whatever meets it first marks the engine as damaged, for
// this process and for the next start.
func TestDamageInARunningEngine(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	key := []byte("kv:0")
	for name, meet := range map[string]func(*testing.T, *DB){
		"a get": func(t *testing.T, db *DB) {
			v := db.mustView(t)
			defer v.Close()
			_, _, err := v.Get(key)
			require.True(t, errors.Is(err, ErrCorrupt), "a get of a damaged block returns the error %v", err)
		},
		"an apply": func(t *testing.T, db *DB) {
			u := db.NewUpdate(7)
			_, _, err := u.At(7).Get(key)
			_, _ = u.Commit(7) // releases the update
			require.ErrorIs(t, err, ErrCorrupt)
		},
		"a compaction": func(t *testing.T, db *DB) {
			require.NoError(t, db.engine.Load().Badger().Flatten(1))
			require.False(t, hasTable(db.engine.Load(), func(t badger.TableInfo) bool { return t.Level == 0 }))
		},
		"an idle engine": func(*testing.T, *DB) { time.Sleep(scrubPause + 5*time.Second) },
	} {
		bubble.Run(t, name, func(t *testing.T) {
			o, told := twoLevels(t), make(damageLog, 1)
			o.Damaged = told.note
			db := openTest(t, o)
			require.NotZero(t, db.store.Unverified())
			time.Sleep(firstScrubDelay + time.Second)
			require.Zero(t, db.store.Unverified())
			damageBlock(t, db.engine.Load().path(), key)
			meet(t, db)
			require.True(t, errors.Is(db.engine.Load().Damage(), ErrCorrupt), "the damage was not found")
			told.wait(t)
			closeDB(t, db)
			_, err := Open(o, nil)
			require.ErrorIs(t, err, ErrCorrupt)
		})
	}
}

// The start does not read a damaged block, and the check after it finds it.
func TestTheFirstScrubFindsDamage(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		o := twoLevels(t)
		db := openTest(t, o)
		dir := db.engine.Load().path()
		closeDB(t, db)
		damageBlock(t, dir, []byte("kv:0"))
		db = openTest(t, o)
		time.Sleep(firstScrubDelay + time.Second)
		_, err := db.View()
		require.ErrorIs(t, err, ErrCorrupt)
	})
}

// replaceByItself moves all that db has into the lowest level.
func replaceByItself(t *testing.T, db *DB) {
	t.Helper()
	v, err := db.Snapshot(db.Published())
	if err != nil {
		t.Fatal(err)
	}
	var b bytes.Buffer
	_, err = v.WriteTo(t.Context(), &b, snapshot.Header{ClusterID: "id"})
	v.Close()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := db.Replace(t.Context(), &b); err != nil {
		t.Fatal(err)
	}
	if eng := db.engine.Load(); !hasTable(eng, func(t badger.TableInfo) bool { return t.Level > 0 }) {
		t.Fatal("there is no lower level")
	}
}

func hasTable(eng *engineDir, is func(badger.TableInfo) bool) bool {
	return slices.ContainsFunc(eng.Badger().Tables(), is)
}
