package divergence

import (
	"context"
	"encoding/hex"
	"fmt"
	"math/rand/v2"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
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
		require.Equal(t, tc.want, Round{Digests: tc.digests}.majority(tc.voters), "%+v", tc)
	}
}

// nodeFor returns a usable Node that stores the evidence of its divergence.
func nodeFor(evidence *string) Node {
	return Node{
		Usable:  func() error { return nil },
		Diverge: func(text string) { *evidence = text },
		Logger:  hclog.NewNullLogger(),
	}
}

// engine is at index 7. Each letter of scans is the digest of one scan.
type engine struct{ scans string }

func (e *engine) Digest(context.Context, uint64) ([32]byte, uint64, error) {
	sum := [32]byte{e.scans[0]}
	e.scans = e.scans[1:]
	return sum, 0, nil
}

func (*engine) ScanTime() time.Duration { return 0 }
func (*engine) Watermark() uint64       { return 1 }
func (*engine) Published() uint64       { return 7 }
func (*engine) Unverified() int64       { return 0 }

func TestWhichMemberDiverges(t *testing.T) {
	voters := []raft.ServerID{"leader", "b", "c"}
	for name, tc := range map[string]struct {
		scans []string // of each running voter
		want  []string
	}{
		"equal states":       {[]string{"x", "x", "x"}, []string{"agreed", "agreed", "agreed"}},
		"a follower differs": {[]string{"x", "x", "yy"}, []string{"agreed", "agreed", "diverged"}},
		"the leader differs": {[]string{"yy", "x", "x"}, []string{"diverged", "agreed", "agreed"}},
		"one faulty scan":    {[]string{"x", "x", "yx"}, []string{"agreed", "agreed", "agreed"}},
		"no majority":        {[]string{"x", "y"}, []string{"mismatch", "mismatch"}},
	} {
		members := make([]*Comparison, len(tc.scans))
		evidence := make([]string, len(tc.scans))
		for i, scans := range tc.scans {
			id := string(voters[i])
			members[i] = &Comparison{
				Node: nodeFor(&evidence[i]), NodeID: id, Storage: &engine{scans},
				IsLeader: func() bool { return i == 0 },
				Alone:    func() bool { return false },
				DiskFull: func() bool { return false },
				Voters:   func() []raft.ServerID { return voters },
				Send:     func(r Report) (Round, error) { return members[0].Receive(id, r), nil },
			}
		}
		for range 3 {
			for i, m := range members {
				if evidence[i] == "" {
					m.Step(t.Context())
				}
			}
		}
		got := make([]string, len(members))
		for i, m := range members {
			switch {
			case evidence[i] != "":
				got[i] = "diverged"
			case m.Mismatch() != nil:
				got[i] = "mismatch"
			case m.LastSuccess() > 0:
				got[i] = "agreed"
			}
		}
		require.Equal(t, tc.want, got, name)
	}
}

// busyEngine is an engine whose GC watermark passes the index of each scan.
type busyEngine struct {
	engine
	watermark uint64
}

func (e *busyEngine) Digest(ctx context.Context, index uint64) ([32]byte, uint64, error) {
	e.watermark = index + 1
	return e.engine.Digest(ctx, index)
}

func (e *busyEngine) Watermark() uint64 { return e.watermark }

func TestTheNextRoundConfirmsADifferenceBelowTheWatermark(t *testing.T) {
	sum := [32]byte{'x'}
	majority := hex.EncodeToString(sum[:])
	for scans, diverges := range map[string]bool{"y": false, "yy": true, "yxy": false, "yxyy": true} {
		var evidence string
		round := Round{Digests: map[string]string{"a": majority, "b": majority}}
		c := &Comparison{
			Node: nodeFor(&evidence), NodeID: "c", Storage: &busyEngine{engine: engine{scans}},
			IsLeader: func() bool { return false },
			DiskFull: func() bool { return false },
			Voters:   func() []raft.ServerID { return []raft.ServerID{"a", "b", "c"} },
			Send:     func(Report) (Round, error) { return round, nil },
		}
		for range scans {
			round.Index++
			c.Step(t.Context())
			c.Step(t.Context()) // the same round confirms nothing
		}
		require.Equal(t, diverges, evidence != "", scans)
	}
}

// The scans of 5 million keys with values of 100 bytes take less than 2 % of a core.
func BenchmarkComparisonCost(b *testing.B) {
	db, err := mvcc.Open(mvcc.Options{Dir: b.TempDir()}, hclog.NewNullLogger())
	require.NoError(b, err)
	defer db.Close()
	c := &Comparison{Node: nodeFor(new(string)), Storage: db}
	random := rand.NewChaCha8([32]byte{})
	for index := uint64(1); index <= 5000; index++ {
		u := db.NewUpdate(index)
		tx := u.At(index)
		for i := range 1000 {
			value := make([]byte, 100)
			_, _ = random.Read(value) // never fails
			tx.Set(keys.KVKey(fmt.Appendf(nil, "bench/%04d/%03d", index, i)), value)
		}
		_, err := u.Commit(index)
		require.NoError(b, err)
	}
	cpuTime := func() time.Duration {
		var u syscall.Rusage
		require.NoError(b, syscall.Getrusage(syscall.RUSAGE_SELF, &u))
		return time.Duration(u.Utime.Nano() + u.Stime.Nano())
	}
	c.scan(b.Context(), db.Published()) // the compactions after the writes end meanwhile
	begun, before := time.Now(), cpuTime()
	c.scan(b.Context(), db.Published())
	cpu, interval := cpuTime()-before, c.pauseEnd.Sub(begun)
	require.NotEmpty(b, c.own.Digest)
	b.Logf("a scan takes %v and %v of CPU time, every %v", time.Since(begun), cpu, interval)
	testkit.AtMost(b, "percent of a core", 100*cpu.Seconds()/interval.Seconds(), 2)
}
