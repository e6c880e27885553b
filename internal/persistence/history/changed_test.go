package history

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

// putMany commits keys with consecutive numbers.
func putMany(t *testing.T, e *testEngine, index uint64, first, count, valueBytes int) {
	t.Helper()
	value, err := keys.EncodeRecord(&record.KV{Value: make([]byte, valueBytes), ModifyIndex: index})
	require.NoError(t, err)
	var pairs []string
	for i := range count {
		pairs = append(pairs, fmt.Sprintf("kv:%06d", first+i), string(value))
	}
	put(t, e, index, pairs...)
}

// Each block that is decoded allocates its size.
func TestAPageOfALargeEntryDoesNotReadThePreviousPages(t *testing.T) {
	const count, valueBytes = 20_000, 200
	after := []byte("010000")
	pages := map[string]func(Reader) (first []byte, err error){
		"changed": func(r Reader) (first []byte, err error) {
			err = r.Changed(t.Context(), EntryOptions{After: after}, func(c KeyChange) error {
				first = c.Key
				return errStop
			})
			require.ErrorIs(t, err, errStop)
			return first, nil
		},
		"log": func(r Reader) (first []byte, err error) {
			_, err = r.Log(t.Context(), LogOptions{After: LogPosition{1, after}}, func(e LogEntry) bool {
				first = e.Key
				return false
			})
			return first, err
		},
	}
	for name, page := range pages {
		e := openTest(t, Options{})
		putMany(t, e, 1, 0, count, valueBytes)
		e.checkpoint(t)
		var first []byte
		var err error
		allocated := testkit.Allocated(func() { first, err = page(e.reader(1)) })
		require.NoError(t, err)
		require.Equal(t, "010001", string(first))
		require.Less(t, allocated, count/2*valueBytes, name)
	}
}

func TestTheLogExaminesEachKeyAFewTimes(t *testing.T) {
	const indexes, perIndex = 100, maxReversedChanges + 1
	e := openTest(t, Options{})
	for i := range indexes {
		putMany(t, e, uint64(i+1), i*perIndex, perIndex, 1000)
	}
	examined, visited := 0, 0
	o := LogOptions{Allowed: func([]byte) (bool, []byte) {
		examined++
		return true, nil
	}}
	_, err := e.reader(indexes).Log(t.Context(), o, func(entry LogEntry) bool {
		require.Equal(t, fmt.Sprintf("%06d", (indexes-1-visited/perIndex)*perIndex+visited%perIndex), string(entry.Key))
		visited++
		return true
	})
	require.NoError(t, err)
	require.Equal(t, indexes*perIndex, visited)
	require.Less(t, examined, 4*visited)
}

func TestAComparisonDoesNotWaitLongForTheRecorder(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		e := openTest(t, Options{})
		putMany(t, e, 1, 0, 1, 1)
		unrecorded := e.reader(3)
		require.ErrorIs(t, unrecorded.Changed(t.Context(), EntryOptions{Earlier: 1}, nil), ErrBehind)
	})
}

// A page is one turn, for which the watches of all other keys wait.
func TestAPageOfDeletionsCountsTheirOldValues(t *testing.T) {
	const count = 4 * pieceBytes / keys.MaxValueLen
	e := openTest(t, Options{})
	putMany(t, e, 1, 0, count, keys.MaxValueLen)
	var deletions []string
	for i := range count {
		deletions = append(deletions, fmt.Sprintf("kv:%06d", i), "")
	}
	put(t, e, 2, deletions...)
	page, complete, err := e.Backlog(allKeys, false).Next(t.Context(), 1, 2, count)
	require.NoError(t, err)
	require.Len(t, page, count/4)
	require.EqualValues(t, 1, complete)
}
