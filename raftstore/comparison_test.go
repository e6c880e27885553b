package raftstore

import (
	"fmt"
	"math/rand/v2"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/testkit"
)

func TestMajorityOfDigests(t *testing.T) {
	for _, tc := range []struct {
		voters  []raft.ServerID
		digests map[string]string
		want    string
	}{
		{[]raft.ServerID{"a", "b", "c"}, map[string]string{"a": "x", "b": "y", "c": "y"}, "y"},
		{[]raft.ServerID{"a", "b", "c"}, map[string]string{"a": "x", "b": "y", "c": "z"}, ""},
		{[]raft.ServerID{"a", "b", "c"}, map[string]string{"a": "x", "b": "y", "non-voter": "y"}, ""},
		{[]raft.ServerID{"a", "b", "c", "d"}, map[string]string{"a": "x", "b": "y", "c": "y"}, ""},
	} {
		require.Equal(t, tc.want, digestRound{Digests: tc.digests}.majority(tc.voters), "%+v", tc)
	}
}

// The scans of 5 million keys with values of 100 bytes take less than 2 % of a core.
func TestComparisonCost(t *testing.T) {
	testkit.PerfOnly(t)
	c := &comparison{node: newNode(Config{}.withDefaults())}
	var err error
	c.db, err = mvcc.Open(mvcc.Options{Dir: t.TempDir()}, c.log)
	require.NoError(t, err)
	defer c.db.Close()
	random := rand.NewChaCha8([32]byte{})
	for index := uint64(1); index <= 5000; index++ {
		u := c.db.NewUpdate(index)
		tx := u.At(index)
		for i := range 1000 {
			value := make([]byte, 100)
			_, _ = random.Read(value) // never fails
			tx.Set(keys.KVKey(fmt.Appendf(nil, "bench/%04d/%03d", index, i)), value)
		}
		_, err := u.Commit(index)
		require.NoError(t, err)
	}
	cpuTime := func() time.Duration {
		var u syscall.Rusage
		require.NoError(t, syscall.Getrusage(syscall.RUSAGE_SELF, &u))
		return time.Duration(u.Utime.Nano() + u.Stime.Nano())
	}
	c.scan(c.db.Published()) // the compactions after the writes end meanwhile
	begun, before := time.Now(), cpuTime()
	c.scan(c.db.Published())
	cpu, interval := cpuTime()-before, c.pauseEnd.Sub(begun)
	require.NotEmpty(t, c.own.Digest)
	t.Logf("a scan takes %v and %v of CPU time, every %v", time.Since(begun), cpu, interval)
	testkit.AtMost(t, "percent of a core", 100*cpu.Seconds()/interval.Seconds(), 2)
}
