package history

import (
	"io/fs"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/persistence/changelog"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

// withThreeEntries returns an engine whose GC watermark is at 3.
func withThreeEntries(t *testing.T, o Options) *testEngine {
	t.Helper()
	e := openTest(t, o)
	put(t, e, 1, "kv:a", "1", "kv:b", "1", "kv:d", "1")
	put(t, e, 2, "kv:a", "2", "kv:c", "2")
	put(t, e, 3, "kv:d", "")
	e.checkpoint(t)
	return e
}

func TestThePastSurvivesARestart(t *testing.T) {
	o := Options{Root: t.TempDir()}
	e := withThreeEntries(t, o)
	e.stop()
	require.ErrorIs(t, e.Wait(t.Context(), 4), fs.ErrClosed)
	e.open(t, o)
	requireState(t, e, 0)
	requireState(t, e, 1, "kv:a=1", "kv:b=1", "kv:d=1")
	requireState(t, e, 2, "kv:a=2", "kv:b=1", "kv:c=2", "kv:d=1")
	deleted, err := e.reader(3).DeletedAt(t.Context(), []byte("d"))
	require.NoError(t, err)
	require.EqualValues(t, 3, deleted)
}

func TestWhatACommitOmitsIsReadFromTheEngine(t *testing.T) {
	e := openTest(t, Options{Root: t.TempDir()})
	put(t, e, 1, "kv:a/1", "1", "kv:a/2", "1", "kv:b", "large")
	e.write(2, "kv:a/1", "", "kv:a/2", "")
	writes := e.write(2, "kv:b", "small")
	writes[0].Before = Record{Omitted: len("large")}
	e.commit(Commit{Writes: writes, Ranges: [][]byte{[]byte("a/")}, RangeAt: 2}, 2)
	e.checkpoint(t)
	requireState(t, e, 1, "kv:a/1=1", "kv:a/2=1", "kv:b=large")
}

func TestAGapIsFilledFromAMember(t *testing.T) {
	member := withThreeEntries(t, Options{Root: t.TempDir()})
	e := openTest(t, Options{Root: t.TempDir()})
	e.versions = member.versions
	e.Replaced(0, 3)
	e.published.Store(3)
	e.checkpoint(t)
	require.Equal(t, &CompactedError{Oldest: 3}, e.reader(1).Check())
	require.True(t, e.CachedReport().Fetching)

	e.Fill([]changelog.Fetch{func(request []byte) ([]byte, error) { return member.Serve(t.Context(), request) }})
	requireState(t, e, 1, "kv:a=1", "kv:b=1", "kv:d=1")
	require.False(t, e.CachedReport().Fetching)
}

func TestADeletionBeforeAGapKeepsItsIndex(t *testing.T) {
	e := withThreeEntries(t, Options{Root: t.TempDir()})
	e.Replaced(0, 5)
	put(t, e, 6, "kv:a", "6")
	e.checkpoint(t)
	require.EqualValues(t, 5, e.Oldest([]byte("kv:")))
	deleted, err := e.reader(3).DeletedAt(t.Context(), []byte("d"))
	require.NoError(t, err)
	require.EqualValues(t, 3, deleted)
}

func TestADropCannotBeTakenBack(t *testing.T) {
	e := withThreeEntries(t, Options{Root: t.TempDir()})
	e.Drop(4)
	e.Drop(0)
	put(t, e, 4)
	e.checkpoint(t)
	require.Equal(t, &CompactedError{Oldest: 4}, e.reader(2).Check())
	require.Zero(t, e.Size())
}

func TestKeepOutlastsTheRetention(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		e := withThreeEntries(t, Options{Root: t.TempDir(), Limits: Limits{Retention: time.Minute}})
		e.Keep(1, 5*time.Minute)
		time.Sleep(4 * time.Minute)
		require.NoError(t, e.reader(1).Check())
		time.Sleep(2 * time.Minute)
		require.ErrorIs(t, e.reader(1).Check(), ErrCompacted)
	})
}

func TestATimeIsFoundAfterTheClockSteppedBack(t *testing.T) {
	e := openTest(t, Options{Root: t.TempDir()})
	for _, annotation := range []*record.Annotation{
		{Time: 900, SortedFrom: 1},
		{Time: 910, SortedFrom: 1},
		{Time: 905, SortedFrom: 3},
		{Time: 920, SortedFrom: 3},
	} {
		value, err := keys.EncodeRecord(annotation)
		require.NoError(t, err)
		put(t, e, e.Published()+1, string(keys.AnnotationKey()), string(value))
	}
	e.checkpoint(t)
	for micros, want := range map[int64]uint64{902: 1, 912: 3, 999: 4} {
		got, err := e.reader(4).IndexAt(time.UnixMicro(micros))
		require.NoError(t, err)
		require.Equal(t, want, got)
	}
}

func TestDeletingLargeValuesMakesNoWriteWait(t *testing.T) {
	var deletions, rewrites Commit
	for range keys.MaxOps {
		large := Record{Omitted: keys.MaxValueLen}
		deletions.Writes = append(deletions.Writes, Write{Before: large})
		rewrites.Writes = append(rewrites.Writes, Write{Before: large, After: large})
	}
	require.Less(t, deletions.queuedBytes(), int64(maxQueuedBytes/100))
	require.Greater(t, rewrites.queuedBytes(), int64(maxQueuedBytes), "new data must not outrun the recorder")
}

func TestALongJobGivesWayToTheRecorder(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		e := openTest(t, Options{Root: t.TempDir()})
		put(t, e, 1, "kv:a", "small")
		e.GiveWay(t.Context())
		require.Zero(t, e.Recorded(), "it has not waited")
		put(t, e, 2, "kv:a", string(make([]byte, giveWayBytes)))
		e.GiveWay(t.Context())
		require.EqualValues(t, 2, e.Recorded())
	})
}
