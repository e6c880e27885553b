package fsm_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/fsm/command"
	. "github.com/neogan74/konsul/fsm/fsmtest"
	"github.com/neogan74/konsul/internal/persistence/history"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/snapshot"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

// compacted returns a machine at index 100 whose history begins at 80: key "old" was set at 1 and
// deleted at 2, "kept" was set at 3, "k" always.
func compacted(t *testing.T, ring int) *Machine {
	t.Helper()
	m := Open(t, mvcc.Options{InMemory: true, History: shortHistory})
	m.SetRing(ring, 1<<20)
	m.Txn(Set("old", "1"))
	m.Txn(Delete("old"))
	m.Txn(Set("kept", "1"))
	writeUpTo(m, 80)
	expireHistory(t, m)
	writeUpTo(m, 100)
	return m
}

// shortHistory keeps only the changes above the newest snapshot.
var shortHistory = mvcc.History{NoWatermarkDelay: true, Limits: history.Limits{Retention: time.Millisecond}}

func writeUpTo(m *Machine, index int) {
	for len(m.Log) < index {
		m.Txn(Set("k", "1"))
	}
}

// expireHistory lets all changes of a machine with shortHistory expire. It must run in a bubble.
func expireHistory(t *testing.T, m *Machine) {
	t.Helper()
	persist(t, m)
	time.Sleep(2 * time.Second)
	require.Equal(t, m.DB.Published(), m.DB.OldestSince())
}

func wantCompacted(t *testing.T, err error) {
	t.Helper()
	var c *mvcc.CompactedError
	if !errors.As(err, &c) || c.Oldest != 80 {
		t.Errorf("got %v, want compacted with 80", err)
	}
}

func TestAWatchCannotStartBeforeTheHistory(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m := compacted(t, 4)
		_, err := m.Subscribe(fsm.Filter{}, 79)
		wantCompacted(t, err)
		events, complete := next(t, subscribe(t, m, fsm.Filter{}, 80))
		if len(events) == 0 || events[0].Index != 81 || complete != 100 {
			t.Errorf("%d events up to %d", len(events), complete)
		}
	})
}

// A consumer that never reads costs nothing and gets CompactedError in the end.
func TestASlowConsumerIsCutOff(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m := Open(t, mvcc.Options{InMemory: true, History: shortHistory})
		m.SetRing(4, 1<<20)
		slow := subscribe(t, m, fsm.Filter{}, 0)
		quiet := subscribe(t, m, fsm.Filter{Key: []byte("none")}, 0)
		writeUpTo(m, 80)
		expireHistory(t, m)
		writeUpTo(m, 100)
		_, _, err := slow.Next(t.Context())
		wantCompacted(t, err)
		idle(t, quiet)
		if got := quiet.Progress(); got != 100 {
			t.Errorf("the quiet one is at %d", got)
		}
		// It has missed nothing, so it is not cut off, though its cursor is old.
		m.Txn(Set("none", "1"))
		writeUpTo(m, 106)
		if events, _ := next(t, quiet); len(events) != 1 || events[0].Index != 101 {
			t.Errorf("the quiet one got %v", events)
		}
	})
}

// Changes in the ring can be read even if the history begins after them.
func TestTheRingReachesBeforeTheHistory(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m := compacted(t, 1000)
		events, _ := next(t, subscribe(t, m, fsm.Filter{}, 0))
		if len(events) == 0 || events[0].Index != 1 {
			t.Errorf("got %d events", len(events))
		}
	})
}

func TestWaitingBeforeTheHistory(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m := compacted(t, 4)
		for name, tc := range map[string]struct {
			filter fsm.Filter
			after  uint64
			now    bool
		}{
			"a prefix, not known":              {fsm.Filter{Prefix: []byte("old")}, 1, true},
			"a deleted key, not known":         {fsm.Filter{Key: []byte("old")}, 1, true},
			"an existing key knows its change": {fsm.Filter{Key: []byte("kept")}, 2, true},
			"an existing key knows there none": {fsm.Filter{Key: []byte("kept")}, 3, false},
			"in the history":                   {fsm.Filter{Prefix: []byte("old")}, 85, false},
			"ahead of this node":               {fsm.Filter{Prefix: []byte("k")}, 1000, false},
		} {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			err := m.WaitChange(ctx, tc.after, tc.filter)
			cancel()
			if (tc.now && err != nil) || (!tc.now && !errors.Is(err, context.DeadlineExceeded)) {
				t.Errorf("%s: got %v", name, err)
			}
		}
	})
}

// The ring still has the dropped changes, but only for the watches that were open before.
func TestNoNewWatchGetsADroppedChange(t *testing.T) {
	m := New(t)
	slow := subscribe(t, m, fsm.Filter{}, 0)
	writeUpTo(m, 79)
	m.Do(Command{Type: command.Type_TYPE_HISTORY_DROP, Message: &command.HistoryDrop{}})
	_, err := m.Subscribe(fsm.Filter{}, 1)
	wantCompacted(t, err)
	events, _ := next(t, slow)
	require.Len(t, events, 79)
}

// A drop changes no data, and all replicas begin their history at the last one, however they have
// reached the state.
func TestRandomDropsOfTheHistory(t *testing.T) {
	const n = 200
	g := NewGenerator(5, 24)
	g.Drops = true
	h := generateModelLog(t, g, n)
	dropped := h.model.Dropped
	require.NotZero(t, dropped)
	require.NotEmpty(t, h.model.DroppedPrefixes)
	last := slices.Max(slices.Collect(maps.Values(h.model.DroppedPrefixes)))
	batched, single, restored := New(t), New(t), New(t)
	h.checkResults(t, 0, batched.ApplyIn(h.logs, h.sizes(1, 64)))
	single.ApplyIn(h.logs, h.sizes(1, 1))
	require.NoError(t, restored.Restore(persist(t, single).Reader()))
	for _, m := range []*Machine{batched, single, restored} {
		h.checkState(t, m, n)
		require.Equal(t, single.MustDigest(n), m.MustDigest(n))
		require.Equal(t, dropped, m.DB.History().Start())
		require.Equal(t, last, m.DB.History().LastDrop())
		require.Equal(t, h.model.DroppedPrefixes, droppedPrefixes(t, m))
		_, err := m.DB.ViewAt(dropped - 1)
		require.ErrorIs(t, err, mvcc.ErrCompacted)
	}
	h.checkState(t, batched, last)
}

// After a restart the log is replayed from an index before the clients'. They resume without a gap
// or a repeated event.
func TestWatchingAcrossARestart(t *testing.T) {
	const n, stopped, durable = 900, 700, 300
	h := newModelLog(t, 31, n)
	o := mvcc.Options{Dir: t.TempDir()}
	m := Open(t, o)
	m.ApplyIn(h.logs[:stopped], h.sizes(1, 16))
	if err := m.DB.MakeDurable(t.Context(), durable); err != nil {
		t.Fatal(err)
	}
	m.Stop()

	m = Open(t, o)
	m.SetRing(100, 1<<20)
	start := m.DB.Published()
	ctx := testkit.Context(t)
	var wg sync.WaitGroup
	for i, from := range []uint64{0, durable - 1, durable, durable + 1, 500, stopped - 1, stopped, stopped + 1} {
		for j, f := range filters {
			w := h.follow(m, f, from, uint64(i*100+j))
			wg.Go(func() {
				if err := w.run(ctx); err != nil {
					t.Error(err)
				}
			})
		}
	}
	m.ApplyIn(h.logs[start:], h.sizes(2, 7))
	wg.Wait()
}

// Counts are exact, whichever index the replay begins at.
func TestCountsAfterARestart(t *testing.T) {
	const n, durable = 600, 400
	h := newModelLog(t, 37, n)
	o := mvcc.Options{Dir: t.TempDir()}
	m := Open(t, o)
	m.ApplyIn(h.logs, h.sizes(1, 16))
	if err := m.DB.MakeDurable(t.Context(), durable); err != nil {
		t.Fatal(err)
	}
	m.Stop()
	for _, from := range []int{durable, 100} {
		m = Open(t, o)
		if got, want := m.DB.Counts().Keys, uint64(len(h.model.States[durable])); got != want {
			t.Errorf("%d keys at the start, want %d", got, want)
		}
		m.ApplyIn(h.logs[from:], h.sizes(2, 16))
		if got, want := m.SweptKeys(), uint64(len(h.model.Keys())); got != want {
			t.Errorf("%d keys after a replay from %d, want %d", got, from, want)
		}
		m.Stop()
	}
}

// Advance publishes entries that the state machine does not get.
func TestAdvance(t *testing.T) {
	m := New(t)
	m.Txn(Set("k", "1"))
	sub := subscribe(t, m, fsm.Filter{}, 1)
	m.Advance(4)
	m.Advance(2)
	if got := m.DB.Published(); got != 4 {
		t.Errorf("published %d", got)
	}
	if got := sub.Progress(); got != 4 {
		t.Errorf("progress %d", got)
	}
	m.StoreConfiguration(5, raft.Configuration{})
	if got := m.DB.Published(); got != 5 {
		t.Errorf("published %d", got)
	}
}

// While the log is replayed, a backup has the engine's newer state, and the counts of that state.
func TestABackupDuringAReplayHasTheCountsOfItsIndex(t *testing.T) {
	const durable = 200
	h := newModelLog(t, 37, durable)
	o := mvcc.Options{Dir: t.TempDir()}
	m := Open(t, o)
	m.ApplyIn(h.logs, h.sizes(1, 16))
	require.NoError(t, m.DB.MakeDurable(t.Context(), durable))
	m.Stop()

	m = Open(t, o)
	for _, entry := range h.logs[:40] {
		m.ApplyBatch([]*raft.Log{entry})
		var file bytes.Buffer
		_, _, err := m.FSM.Backup(t.Context(), &file, 0, nil)
		require.NoError(t, err)
		header, _, err := snapshot.Verify(&file)
		require.NoError(t, err)
		require.Len(t, h.model.Keys(), int(header.Keys), "the header's count after the replay of entry %d", entry.Index)
	}
}

func droppedPrefixes(t *testing.T, m *Machine) map[string]uint64 {
	t.Helper()
	v, err := m.DB.View()
	require.NoError(t, err)
	defer v.Close()
	var dropped record.Dropped
	_, err = keys.Read(v, keys.DroppedKey(), &dropped)
	require.NoError(t, err)
	indexes := map[string]uint64{}
	for _, d := range dropped.Prefixes {
		indexes[string(d.Prefix)] = d.Index
	}
	return indexes
}

// dropMostPrefixes drops long prefixes that begin with "0", until the list has space for one more.
func dropMostPrefixes(m *Machine) {
	for i := range command.MaxDroppedPrefixes - 1 {
		m.Do(DropHistory(fmt.Sprintf("%0*d", command.MaxKeyLen, i)))
	}
}

func TestTheListOfDroppedPrefixesIsBounded(t *testing.T) {
	m := New(t)
	dropMostPrefixes(m)
	m.Do(DropHistory("a/"))
	refusedWith(t, m.Do(DropHistory("b/")), command.Result_LIMIT)
	again := m.Do(DropHistory("a/")).Index
	shorter := m.Do(DropHistory("0")).Index
	require.Equal(t, map[string]uint64{"a/": again, "0": shorter}, droppedPrefixes(t, m))
	m.Do(DropHistory(""))
	require.Empty(t, droppedPrefixes(t, m))
}

func TestADropOfAPrefixRefusesOnlyItsWatches(t *testing.T) {
	m := New(t)
	from := m.Txn(Set("first", "v")).Index
	leaked := m.Txn(Set("db/password", "leaked"), Set("db", "v"), Set("shop/price", "10")).Index
	m.Txn(Delete("db/password"))
	dropped := m.Do(DropHistory("db/")).Index
	v, err := m.DB.ViewAt(leaked)
	require.NoError(t, err)
	defer v.Close()
	_, _, err = v.Get(keys.KVKey([]byte("db/password")))
	require.ErrorIs(t, err, mvcc.ErrCompacted, "although Badger still has the state")
	for _, filter := range []fsm.Filter{{}, {Prefix: []byte("db/")}, {Key: []byte("db/password")}} {
		_, err := m.Subscribe(filter, from)
		require.Equal(t, &mvcc.CompactedError{Oldest: dropped}, err)
		subscribe(t, m, filter, dropped)
	}
	for _, filter := range []fsm.Filter{{Prefix: []byte("shop/")}, {Key: []byte("db")}} {
		events, _ := next(t, subscribe(t, m, filter, from))
		require.Len(t, events, 1)
	}
}

func TestADropKeepsTheIndexOfADeletionWithoutItsName(t *testing.T) {
	m := New(t)
	m.Txn(Set("db/name", "v"), Set("shop/price", "10"))
	index := m.Txn(Delete("db/name"), Delete("shop/price")).Index
	m.Do(DropHistory("db/"))
	v, err := m.DB.View()
	require.NoError(t, err)
	defer v.Close()
	var got []string
	require.NoError(t, v.Deletions(func(d keys.Deletion) {
		require.Equal(t, index, d.Index)
		got = append(got, fmt.Sprintf("%s..%s", d.From, d.To))
	}))
	require.ElementsMatch(t, []string{"kv:db/..kv:db0", "kv:shop/price.."}, got)
}
