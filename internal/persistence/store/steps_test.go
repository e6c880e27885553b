package store

import (
	"errors"
	"fmt"
	"math"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/persistence/badgerfiles"
	"github.com/neogan74/konsul/internal/testkit"
)

// A table that is flushed during a compaction has no padding, so on a tight disk none may be.
func TestWritesFillNoMemtableDuringACompactionOnATightDisk(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	noSpare := func(int64) int64 { return 0 }
	s := openTest(t, Options{Dir: t.TempDir(), Spare: noSpare, Badger: BadgerOptions{NoBlobs: true}})
	d := s.Live()
	value := string(randomBytes(1, 500<<10))
	write := func(count int) {
		for range count {
			index := s.Live().Published() + 1
			put(t, s, index, fmt.Sprintf("kv:%04d", index), value)
		}
	}
	write(260)
	testkit.Until(t, "more tables than one step may rewrite", func() bool {
		_, tight := d.stepLimit()
		return tight
	})

	release := d.holdWrites()
	defer release()
	_, err := d.rewriteTables(t.Context(), 1)
	require.NoError(t, err)
	before, err := badgerfiles.ActiveLog(d.path)
	require.NoError(t, err)
	swept := make(chan error, 1)
	go func() {
		step := sweepStep{dead: [][]byte{[]byte("kv:gone")}, bytes: minMemTableSize}
		step.of.Index = 1
		swept <- d.writeTombstones(&step)
	}()
	write(3)
	require.InDelta(t, 6<<20-3*len(value), s.WritesLeft(), 10_000, "the sweeper must leave the memtable to the clients")
	require.NoError(t, s.Waits())

	done := make(chan struct{})
	go func() {
		defer close(done)
		write(20)
	}()
	testkit.Until(t, "a write to wait", func() bool { return errors.Is(s.Waits(), errWritesHeld) })
	after, err := badgerfiles.ActiveLog(d.path)
	require.NoError(t, err)
	require.Equal(t, before, after)
	require.Empty(t, swept)
	release()
	<-done
	require.NoError(t, <-swept)
	require.EqualValues(t, math.MaxInt64, s.WritesLeft())
}
