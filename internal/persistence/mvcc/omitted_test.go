package mvcc

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/logformat"
	"github.com/neogan74/konsul/internal/persistence/changelog"
	"github.com/neogan74/konsul/internal/persistence/history"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/testkit"
)

// busyWrites is more than the writes that make a key, or a folder of keys with a TTL, busy.
const busyWrites = 25

// makeBusy makes the next writes of a key by an author noise.
func (w *writer) makeBusy(author, key string) {
	for i := range busyWrites {
		w.set(author, key, fmt.Sprint(i))
	}
}

// requireWatch resumes a watch of a prefix after an index, and compares its events with the edits.
func (w *writer) requireWatch(prefix string, after uint64, limit int) {
	w.t.Helper()
	type event struct {
		index      uint64
		key, value string
	}
	var want, got []event
	last := w.db.Published()
	for index := after + 1; index <= last; index++ {
		values := w.edits[index].values
		for _, key := range slices.Sorted(maps.Keys(values)) {
			if strings.HasPrefix(key, prefix) {
				want = append(want, event{index, key, values[key]})
			}
		}
	}
	backlog := w.db.history.Backlog(keys.KVKey([]byte(prefix)), false)
	for after < last {
		page, complete, err := backlog.Next(w.t.Context(), after, last, limit)
		require.NoError(w.t, err, "%q after %d", prefix, after)
		for _, c := range page {
			e := event{index: c.Index, key: string(c.Key[len(keys.KVPrefix):])}
			require.False(w.t, c.Large)
			if !c.Deleted {
				kv, err := keys.DecodeKV(c.Value)
				require.NoError(w.t, err)
				e.value = string(kv.Value)
			}
			got = append(got, e)
		}
		after = complete
	}
	require.True(w.t, slices.Equal(want, got), "%q: %d events, want %d", prefix, len(got), len(want))
}

// diff returns the keys that the entries up to an index have changed, and checks their values.
func (w *writer) diff(index uint64, o history.EntryOptions) (changed []string, err error) {
	w.t.Helper()
	v, err := w.db.ViewAt(index)
	require.NoError(w.t, err)
	defer v.Close()
	err = v.Changed(w.t.Context(), o, func(c history.KeyChange) error {
		key := string(c.Key)
		if c.Before != nil || c.After != nil {
			changed = append(changed, key)
			from := index - o.Earlier - 1
			require.True(w.t, w.value(key, from) == string(c.Before.GetValue()), "%s at %d", key, from)
			require.True(w.t, w.value(key, index) == string(c.After.GetValue()), "%s at %d", key, index)
		}
		return nil
	})
	return changed, err
}

func TestNoiseStoresAValueOnceFromFormat7On(t *testing.T) {
	t.Parallel()
	const writes, size = 5, 16 << 10
	for name, test := range map[string]struct {
		format uint32
		write  func(w *writer, i int)
		copies int64
	}{
		"an update in format 6": {logformat.First, func(w *writer, _ int) { w.set("app", "k", w.random(size)) }, 2},
		"an update":             {logformat.V7, func(w *writer, _ int) { w.set("app", "k", w.random(size)) }, 1},
		"a new key": {logformat.V7, func(w *writer, i int) {
			w.setWithTTL("app", fmt.Sprint("q/", i), w.random(size))
		}, 0},
		"a quiet update": {logformat.V7, func(w *writer, i int) {
			w.set(fmt.Sprint("user", i), "k", w.random(size))
		}, 2},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newWriter(t, history.Limits{})
			w.format = test.format
			w.makeBusy("app", "k")
			for i := range busyWrites {
				w.setWithTTL("app", fmt.Sprint("q/small", i), "v")
			}
			w.set("app", "k", w.random(size))
			w.thin()
			before := w.db.history.Size()
			for i := range writes {
				test.write(w, i)
				w.thin() // ends the block, or compression would find the repeated value
			}
			require.InDelta(t, test.copies*writes*size, w.db.history.Size()-before, size)
			w.requireWatch("", 0, 2)
		})
	}
}

// The creation of the key is in another group than its larger updates, which go first.
func TestNoiseKeepsItsValueWhenItsNextChangeIsThinned(t *testing.T) {
	t.Parallel()
	w := newWriter(t, history.Limits{})
	w.makeBusy("", "key")
	w.makeBusy("", "stays")
	replaced, present := w.set("", "key", w.random(600)), w.set("", "stays", w.random(600))
	w.flood("key")
	_, err := keyAt(w.db, "key", present+1)
	require.ErrorIs(t, err, ErrCompacted)
	for _, w.db = range []*DB{w.db, w.newNode(thinnedLimit, w.db)} {
		w.requireUndo(replaced)
		w.requireUndo(present)
	}
}

// The segments around a large index are not thinned for a day, but later ones are.
func TestNoiseBesideALargeIndexKeepsItsValue(t *testing.T) {
	t.Parallel()
	w := newWriter(t, history.Limits{})
	for i := range 6 {
		w.set("ann", fmt.Sprint("data/", i), w.random(thinnedLimit/24))
	}
	w.makeBusy("", "key")
	deletion := w.apply(edit{author: "ann", deletePrefix: "data/"})
	spared := w.set("", "key", w.random(600))
	w.flood("status")
	w.flood("key")
	w.requireUndo(deletion)
	w.requireUndo(spared)
}

func TestAValueWhoseNextChangeIsInAGapIsRefused(t *testing.T) {
	t.Parallel()
	w := newWriter(t, history.Limits{})
	w.makeBusy("", "busy")
	w.makeBusy("", "proven")
	alone := w.set("", "busy", w.random(1000))
	w.set("", "busy", w.random(1000))
	proven := w.set("", "proven", w.random(1000))
	mixed := w.apply(edit{values: map[string]string{"busy": w.random(1000), "quiet": "1"}})
	reopen := func(closed func()) {
		w.thin()
		require.NoError(t, w.db.Close()) // seals the segment
		closed()
		w.db = openTest(t, w.db.opts)
	}
	var early []string
	reopen(func() { early = historyFiles(w.db.opts.Dir) })
	w.set("", "busy", "in the gap")
	complete := w.newNode(thinnedLimit, w.db)
	reopen(func() {
		for _, file := range historyFiles(w.db.opts.Dir) {
			if !slices.Contains(early, file) {
				require.NoError(t, os.Remove(file))
			}
		}
	})
	w.apply(edit{values: map[string]string{"busy": "later", "proven": "later"}})
	w.thin()

	w.requireUndo(alone)
	w.requireUndo(proven)
	_, err := keyAt(w.db, "busy", mixed)
	require.ErrorIs(t, err, ErrCompacted)
	changed, err := w.diff(mixed, history.EntryOptions{})
	require.Equal(t, &CompactedError{Oldest: mixed + 1, Partial: true}, err)
	require.Empty(t, changed, "an undo must be refused before it writes")
	changed, err = w.diff(mixed, history.EntryOptions{Partial: true})
	require.NoError(t, err)
	require.Equal(t, []string{"quiet"}, changed)
	_, err = w.diff(mixed, history.EntryOptions{Prefix: []byte("busy"), Partial: true})
	require.Equal(t, &CompactedError{Oldest: mixed + 1}, err)

	w.db.history.Fill([]changelog.Fetch{func(request []byte) ([]byte, error) {
		return complete.history.Serve(t.Context(), request)
	}})
	w.requireUndo(mixed)
	w.requireWatch("", 0, 100)
}

// randomEdit returns an entry of a program, or now and then of a user. Its values are small, large
// enough to be omitted, or blobs.
func (w *writer) randomEdit(r *rand.Rand) edit {
	e := edit{author: "app", values: map[string]string{}}
	switch r.IntN(60) {
	case 0:
		return edit{author: "app", deletePrefix: "hot/"}
	case 1, 2:
		e.author = "ann"
	}
	for range 1 + r.IntN(2) {
		key, size := fmt.Sprint("hot/", r.IntN(3)), []int{10, 520, 1500, 1500, 9000}[r.IntN(5)]
		if r.IntN(8) == 0 {
			key, size = "slow/key", 520
		}
		e.values[key] = string(randomBytes(r.Uint64(), size))
		if old := w.present[key]; old != nil && r.IntN(8) == 0 {
			e.values[key] = []string{"", string(old.Value)}[r.IntN(2)]
		}
	}
	return e
}

// requireRemainingChanges checks that each change which the log lists has its values, and that a
// watch and a diff work from the oldest index that the history names for them.
func (w *writer) requireRemainingChanges(r *rand.Rand) {
	w.t.Helper()
	last := w.db.Published()
	v, err := w.db.View()
	require.NoError(w.t, err)
	defer v.Close()
	for _, e := range readLog(w.t, v, history.LogOptions{}, 3*int(last)) {
		value, err := keyAt(w.db, string(e.Key), e.Index)
		require.NoError(w.t, err, "%s at %d", e.Key, e.Index)
		require.True(w.t, w.value(string(e.Key), e.Index) == value, "%s at %d", e.Key, e.Index)
		changed, err := w.diff(e.Index, history.EntryOptions{Partial: true})
		require.NoError(w.t, err)
		require.Contains(w.t, changed, string(e.Key))
	}
	for _, prefix := range []string{"", "hot/1", "slow/"} {
		oldest := w.db.history.Oldest(keys.KVKey([]byte(prefix)))
		w.requireWatch(prefix, oldest, 1+r.IntN(50))
		if oldest+2 <= last {
			index := oldest + 2 + r.Uint64N(last-oldest-1)
			o := history.EntryOptions{Prefix: []byte(prefix), Earlier: 1 + r.Uint64N(index-oldest-1)}
			_, err := w.diff(index, o)
			require.NoError(w.t, err)
		}
	}
	for range 20 {
		index, key := 1+r.Uint64N(last), fmt.Sprint("hot/", r.IntN(3))
		if value, err := keyAt(w.db, key, index); !errors.Is(err, ErrCompacted) {
			require.NoError(w.t, err)
			require.True(w.t, w.value(key, index) == value, "%s at %d", key, index)
		}
	}
}

func TestOmittedValuesMatchAModel(t *testing.T) {
	t.Parallel()
	for seed := range testkit.Size[uint64](2, 6) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			r := rand.New(rand.NewPCG(seed, 0))
			w := newWriter(t, history.Limits{})
			w.format = logformat.First
			raise := r.IntN(100)
			for step := range 400 {
				if step == raise {
					w.format = logformat.V7
				}
				w.apply(w.randomEdit(r))
				if step%80 != 79 {
					continue
				}
				w.thin()
				if r.IntN(3) == 0 { // a node that thins during its copy can lose values
					w.db = w.newNode(2*thinnedLimit, w.db)
				}
				if r.IntN(2) == 0 {
					o := w.db.opts
					o.History.MinBytes, o.History.NoWatermarkDelay = thinnedLimit, true
					require.NoError(t, w.db.Close())
					w.db = openTest(t, o)
				}
				w.thin() // or the recorder would thin during the checks
				w.requireRemainingChanges(r)
			}
			require.Positive(t, report(t, w.db).Oldest, "the history must have been thinned")
		})
	}
}
