package fsm_test

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"github.com/neogan74/konsul/fsm/fsmtest"
	"github.com/neogan74/konsul/fsm/statecheck"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/snapshot"
	"github.com/neogan74/konsul/internal/testkit"
)

// replica is a machine that keeps as few versions as it may.
type replica struct {
	*fsmtest.Machine
	options mvcc.Options
	// checkpoint is the index from which a restart applies the log again.
	checkpoint int
}

// disturb may raise the GC watermark, compact the tables, or restart the replica. A watermark above
// since makes the next increment read the history.
func (r *replica) disturb(t *testing.T, random *rand.Rand, h modelLog, since, applied int) {
	t.Helper()
	switch p := random.IntN(10); p {
	case 0, 1, 2:
		r.checkpoint = []int{since, applied}[random.IntN(2)]
		if err := r.DB.MakeDurable(t.Context(), uint64(r.checkpoint)); err != nil {
			t.Fatal(err)
		}
		r.DB.AdvanceWatermark(uint64(r.checkpoint))
		if p == 0 && testkit.Size(false, true) { // a compaction takes half a second
			if _, err := r.DB.Compact(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
	case 3:
		r.Stop()
		r.Machine = fsmtest.Open(t, r.options)
		r.ApplyIn(h.logs[r.checkpoint:applied], h.sizes(random.Uint64(), 16))
	}
}

// A full backup and increments from random replicas restore the state, byte for byte. The log has
// all kinds of commands, with deletions of prefixes and expiries.
func TestAChainOfIncrementsIsTheState(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	for seed := range testkit.Size[uint64](1, 3) {
		const step = 30
		h, random := newModelLog(t, seed, step*testkit.Size(10, 50)), rand.New(rand.NewPCG(seed, 2))
		var replicas []*replica
		for _, rangeAfter := range []int{1, 2, 1 << 30} {
			o := mvcc.Options{Dir: t.TempDir(), RangeAfter: rangeAfter, History: mvcc.History{NoWatermarkDelay: true}}
			replicas = append(replicas, &replica{Machine: fsmtest.Open(t, o), options: o})
		}
		restored := fsmtest.New(t)
		var chain [][]byte
		for since := 0; since < len(h.logs); since += step {
			index := since + step
			random.Shuffle(len(replicas), func(i, j int) { replicas[i], replicas[j] = replicas[j], replicas[i] })
			for _, r := range replicas {
				r.ApplyIn(h.logs[since:index], h.sizes(random.Uint64(), 16))
				r.disturb(t, random, h, since, index)
			}
			var file bytes.Buffer
			if _, _, err := replicas[2].Backup(t.Context(), &file, uint64(since), nil); err != nil {
				t.Fatalf("seed %d, since %d: %v", seed, since, err)
			}
			chain = append(chain, file.Bytes())
			if _, err := restored.DB.Replace(t.Context(), mergeChain(t, chain)); err != nil {
				t.Fatal(err)
			}
			if restored.MustDigest(uint64(index)) != replicas[0].MustDigest(uint64(index)) {
				t.Fatalf("seed %d: the chain differs from the state at %d", seed, index)
			}
		}
	}
}

// mergeChain returns a chain as one file, after the checks of a restore.
func mergeChain(t *testing.T, chain [][]byte) *bytes.Buffer {
	t.Helper()
	var sources []snapshot.Source
	for _, file := range chain {
		r, err := snapshot.NewReader(bytes.NewReader(file))
		if err != nil {
			t.Fatal(err)
		}
		sources = append(sources, r)
	}
	merged := new(bytes.Buffer)
	if _, err := snapshot.Copy(merged, statecheck.Backup(snapshot.NewMerge(sources))); err != nil {
		t.Fatal(err)
	}
	return merged
}
