package mvcc

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// annotated is an entry that writes a key.
type annotated struct {
	index  uint64
	micros int64
	author string
}

// applyAnnotated applies entries in Updates of a size.
func applyAnnotated(t *testing.T, db *DB, entries []annotated, size int) {
	t.Helper()
	for part := range slices.Chunk(entries, size) {
		u := db.NewUpdate(part[0].index)
		for _, e := range part {
			tx := u.At(e.index)
			tx.Set([]byte("kv:a"), keys.EmptyRecord())
			require.NoError(t, tx.Annotate(&record.Annotation{Time: e.micros, Author: e.author}))
		}
		_, err := u.Commit(part[len(part)-1].index)
		require.NoError(t, err)
	}
}

// randomAnnotations returns entries whose clock stands still, advances and steps back.
func randomAnnotations(seed uint64) (entries []annotated) {
	r := rand.New(rand.NewPCG(seed, 0))
	gaps := []uint64{1, 1, 1, 1, 1, 1, 1, 5, 100, 10_000}
	steps := []int64{0, 0, 0, 1, 2, 3, 5, 8, -12}
	authors := []string{"", "", "", "alice"}
	e := annotated{micros: 1000}
	for range 100 {
		e.index += gaps[r.IntN(len(gaps))]
		e.micros += steps[r.IntN(len(steps))]
		e.author = authors[r.IntN(len(authors))]
		entries = append(entries, e)
	}
	return entries
}

// linearIndexAt is View.IndexAt by its definition; 0 = the time is before all entries.
func linearIndexAt(entries []annotated, micros int64) uint64 {
	end := entries[len(entries)-1].index
	for _, e := range slices.Backward(entries) {
		if e.micros <= micros {
			return end
		}
		end = e.index - 1
	}
	return 0
}

func TestATimeSelectsTheNewestIndexThatIsNotLater(t *testing.T) {
	for seed := range uint64(3) {
		db := openTest(t, Options{InMemory: true, History: noDelay})
		entries := randomAnnotations(seed)
		applyAnnotated(t, db, entries, 7)
		v := db.mustView(t)
		require.NoError(t, db.MakeDurable(t.Context(), v.Index()))
		db.AdvanceWatermark(entries[85].index)
		for _, oldest := range []uint64{0, entries[40].index, entries[70].index - 1} {
			db.history.Drop(oldest)
			for _, e := range entries {
				micros := e.micros - int64(e.index%2)
				want := linearIndexAt(entries, micros)
				got, err := v.IndexAt(time.UnixMicro(micros))
				if want == 0 || want < oldest {
					require.ErrorIs(t, err, ErrCompacted, "seed %d, oldest %d, time %d", seed, oldest, micros)
					continue
				}
				require.NoError(t, err)
				require.Equal(t, want, got, "seed %d, oldest %d, time %d", seed, oldest, micros)
			}
		}
		v.Close()
	}
}

func TestAnnotationsDoNotDependOnTheSizeOfUpdates(t *testing.T) {
	entries := randomAnnotations(1)
	single, batched := openTest(t, Options{InMemory: true}), openTest(t, Options{InMemory: true})
	applyAnnotated(t, single, entries, 1)
	applyAnnotated(t, batched, entries, 30)
	applyAnnotated(t, batched, entries[50:], 9) // as after a crash
	v := batched.mustView(t)
	defer v.Close()
	for _, e := range entries {
		require.Equal(t, mustDigest(t, single, e.index), mustDigest(t, batched, e.index))
		annotation, err := v.Annotation(e.index)
		require.NoError(t, err)
		require.Equal(t, e, annotated{e.index, annotation.Time, annotation.Author})
	}
}

func TestEntriesWithOneTimeShareAnAnnotation(t *testing.T) {
	db := openTest(t, Options{InMemory: true})
	applyAnnotated(t, db, []annotated{{1, 10, ""}, {2, 10, ""}, {3, 10, ""}}, 2)
	v := db.mustView(t)
	defer v.Close()
	version, err := v.VersionOf(keys.AnnotationKey())
	require.NoError(t, err)
	require.EqualValues(t, 1, version)
}

func TestATimeBeforeTheHistoryNamesItsStart(t *testing.T) {
	db := openTest(t, Options{InMemory: true})
	applyAnnotated(t, db, []annotated{{3, 10, ""}, {4, 20, ""}, {5, 30, ""}}, 1)
	v := db.mustView(t)
	defer v.Close()
	_, err := v.IndexAt(time.UnixMicro(9))
	require.Equal(t, &CompactedError{Oldest: 3, OldestTime: record.WallTime(10)}, err)

	db.history.Drop(4)
	_, err = v.IndexAt(time.UnixMicro(19))
	require.Equal(t, &CompactedError{Oldest: 4, OldestTime: record.WallTime(20)}, err)
	annotation, err := v.Annotation(3)
	require.NoError(t, err)
	require.Nil(t, annotation)
}
