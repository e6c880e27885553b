package store

import (
	"bytes"
	"context"
	"fmt"
	"testing"

	"github.com/dgraph-io/badger/v4"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/snapshot"
	"github.com/neogan74/konsul/internal/testkit"
)

// draftState returns a store with 100 keys at index 1, of which every fifth has a large record.
func draftState(t *testing.T) *Store {
	t.Helper()
	var pairs []string
	for i := range uint64(100) {
		value := fmt.Sprint("value ", i)
		if i%5 == 0 {
			value = largeRecord(i)
		}
		pairs = append(pairs, fmt.Sprintf("kv:%02d", i), value)
	}
	s := openTest(t, Options{InMemory: true})
	put(t, s, 1, pairs...)
	return s
}

// half returns the records of a draftState with even numbers (step 0) or odd ones (step 1).
func half(t *testing.T, state *Store, step byte) snapshot.Source {
	t.Helper()
	return snapshot.Filter(snapshotOf(t, state), func(r snapshot.Record) (bool, error) {
		return r.Key[len(r.Key)-1]%2 == step, nil
	})
}

func wantEngines(t *testing.T, s *Store, want int) {
	t.Helper()
	names, err := engineNames(s.Root())
	require.NoError(t, err)
	require.Len(t, names, want, "engine directories")
}

func TestADraftOfTwoSteps(t *testing.T) {
	t.Parallel()
	state := draftState(t)
	for name, o := range map[string]Options{
		"on disk":   {Dir: t.TempDir(), Badger: withBlobs},
		"encrypted": {Dir: t.TempDir(), Badger: withBlobs, EncryptionKey: bytes.Repeat([]byte{7}, 32)},
		"in memory": {InMemory: true},
	} {
		t.Run(name, func(t *testing.T) {
			s := openTest(t, o)
			draft, err := s.NewDraft(t.Context(), half(t, state, 0))
			require.NoError(t, err)
			put(t, s, 1, "kv:live", largeRecord(1))
			require.NoError(t, s.Live().MakeDurable(t.Context(), 1))
			live := mustDigest(t, s, 1)
			require.NoError(t, draft.Add(t.Context(), half(t, state, 1)))
			require.Equal(t, live, mustDigest(t, s, 1))

			require.NoError(t, s.Replace(t.Context(), draft, snapshot.Header{Index: 1}, accept))
			draft.Discard() // it has ended
			require.Equal(t, mustDigest(t, state, 1), mustDigest(t, s, 1))
			if !o.InMemory {
				closeStore(t, s)
				require.Equal(t, mustDigest(t, state, 1), mustDigest(t, openTest(t, o), 1))
			}
		})
	}
}

// The second step fills a level that Badger would skip in so small an engine. A deletion that went
// past that level would be dropped, and its key would return.
func TestADeletedKeyOfADraftsSecondStepStaysDeleted(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	state, s := draftState(t), openTest(t, Options{Dir: t.TempDir(), Badger: small})
	draft, err := s.NewDraft(t.Context(), half(t, state, 0))
	require.NoError(t, err)
	require.NoError(t, draft.Add(t.Context(), half(t, state, 1)))
	require.NoError(t, s.Replace(t.Context(), draft, snapshot.Header{Index: 1}, accept))
	d := s.Live()
	put(t, s, 2, "kv:50", "", "kv:51", "")
	wantDeleted := func() {
		for key, want := range map[string]bool{"kv:50": false, "kv:51": false, "kv:52": true, "kv:53": true} {
			r := d.Read(d.Published())
			_, found, err := r.Get([]byte(key))
			r.Close()
			require.NoError(t, err)
			require.Equal(t, want, found, key)
		}
	}
	for index, round := uint64(2), 0; round < 3; round++ {
		require.NoError(t, d.MakeDurable(t.Context(), index))
		d.AdvanceWatermark(index)
		index = fillMemtable(t, s, index)
	}
	testkit.Until(t, "a compaction of level zero", func() bool {
		return hasTable(d, func(t badger.TableInfo) bool { return t.Level > 0 && t.MaxVersion > 1 })
	})
	wantDeleted()
	require.NoError(t, d.Compact(t.Context()))
	wantDeleted()
}

func TestADraftThatIsNotUsedLeavesNoDirectory(t *testing.T) {
	t.Parallel()
	state, s := draftState(t), openTest(t, Options{Dir: t.TempDir(), Badger: withBlobs})
	put(t, s, 1, "kv:live", "v")
	require.NoError(t, s.Live().MakeDurable(t.Context(), 1))
	cancelled, cancel := context.WithCancel(t.Context())
	cancel()
	for name, end := range map[string]func(*Draft){
		"discarded": (*Draft).Discard,
		"cancelled": func(d *Draft) { require.ErrorIs(t, d.Add(cancelled, half(t, state, 1)), context.Canceled) },
		"too large": func(d *Draft) {
			require.ErrorIs(t, d.Add(t.Context(), Within(half(t, state, 1), 0)), ErrNoSpace)
		},
		"crashed": func(d *Draft) {
			defer d.Discard()
			dir := t.TempDir()
			copyEngine(t, s.opts.Dir, dir)
			restarted := openTest(t, Options{Dir: dir, Badger: withBlobs})
			wantEngines(t, restarted, 1)
			require.Equal(t, mustDigest(t, s, 1), mustDigest(t, restarted, 1))
		},
	} {
		t.Log(name)
		draft, err := s.NewDraft(t.Context(), half(t, state, 0))
		require.NoError(t, err)
		wantEngines(t, s, 2)
		end(draft)
		wantEngines(t, s, 1)
	}
}

func TestWithinAdmitsWhatReplaceBytesEstimates(t *testing.T) {
	t.Parallel()
	s := openTest(t, Options{InMemory: true})
	put(t, s, 1, "kv:a", "123456", "kv:b", "123456")
	need := ReplaceBytes(2, 20)
	require.NoError(t, snapshot.Drain(Within(snapshotOf(t, s), need)))
	require.ErrorIs(t, snapshot.Drain(Within(snapshotOf(t, s), need-1)), ErrNoSpace)
}
