package mvcc

import (
	"errors"
	"fmt"
	"math"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/persistence/badgerfiles"
	"github.com/neogan74/konsul/internal/persistence/history"
	"github.com/neogan74/konsul/internal/testkit"
)

// A table that is flushed during a compaction has no padding, so on a tight disk none may be.
func TestWritesFillNoMemtableDuringACompactionOnATightDisk(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	noSpare := History{Limits: history.Limits{Off: true, Spare: func(int64) int64 { return 0 }}}
	db := openTest(t, Options{Dir: t.TempDir(), History: noSpare})
	eng := db.engine.Load()
	value := string(randomBytes(1, 500<<10))
	write := func(count int) {
		for range count {
			index := db.Published() + 1
			put(t, db, index, fmt.Sprintf("kv:%04d", index), value)
		}
	}
	write(260)
	testkit.Until(t, "more tables than one step may rewrite", func() bool {
		_, tight := db.stepLimit(eng)
		return tight
	})

	release := db.holdWrites(eng)
	defer release()
	_, err := db.rewriteTables(t.Context(), eng, 1)
	require.NoError(t, err)
	before, err := badgerfiles.ActiveLog(eng.dir)
	require.NoError(t, err)
	swept := make(chan error, 1)
	go func() {
		step := sweepStep{dead: [][]byte{[]byte("kv:gone")}, bytes: minMemTableSize}
		step.of.Index = 1
		swept <- db.writeTombstones(eng, &step)
	}()
	write(3)
	require.InDelta(t, 6<<20-3*len(value), db.WritesLeft(), 10_000, "the sweeper must leave the memtable to the clients")
	require.NoError(t, db.Waits())

	done := make(chan struct{})
	go func() {
		defer close(done)
		write(20)
	}()
	testkit.Until(t, "a write to wait", func() bool { return errors.Is(db.Waits(), errWritesHeld) })
	after, err := badgerfiles.ActiveLog(eng.dir)
	require.NoError(t, err)
	require.Equal(t, before, after)
	require.Empty(t, swept)
	release()
	<-done
	require.NoError(t, <-swept)
	require.EqualValues(t, math.MaxInt64, db.WritesLeft())
}
