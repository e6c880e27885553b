//go:build e2e

package fault

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"regexp"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

// powered is a cluster in which each node has a separate disk that can lose its power.
type powered struct {
	*harness.Cluster
	t     *testing.T
	disks []*disk
}

func newPowered(t *testing.T, nodes int, kind string, o harness.Options) *powered {
	t.Helper()
	p := &powered{t: t}
	for range nodes {
		p.disks = append(p.disks, newDisk(t, kind, 2048))
	}
	o.Nodes = nodes
	o.DataDir = func(i int) string { return filepath.Join(p.disks[i].mount, "data") }
	p.Cluster = harness.Start(t, o)
	return p
}

// cutAs is the state of the processes during a power cut.
type cutAs string

const (
	// The processes are frozen, possibly during a sync, and never continue, as in a real power
	// cut.
	frozen cutAs = "the nodes frozen before"
	// The processes run on for a moment after the file system has shut down, and must not
	// acknowledge anything. A sync in progress at that moment may succeed although its data is
	// lost.
	goingOn cutAs = "the nodes going on"
)

// cut cuts the power of these nodes at the same moment and restores it: it shuts down the file
// systems, kills the nodes, mounts the disks again and starts the nodes.
func (p *powered) cut(as cutAs, which ...int) {
	p.t.Helper()
	for _, i := range which {
		p.Nodes[i].MarkDown()
	}
	if as == frozen {
		p.each(which, func(i int) error { return p.Nodes[i].Freeze() })
	}
	p.each(which, func(i int) error { return p.disks[i].cutPower() })
	if as == goingOn {
		harness.Hold(p.t.Context(), time.Duration(rand.IntN(150))*time.Millisecond)
	}
	p.each(which, func(i int) error {
		if err := p.Nodes[i].TryKill9(); err != nil {
			return err
		}
		return p.disks[i].replug()
	})
	for _, i := range which {
		p.Nodes[i].Start()
	}
}

// each calls do for all these nodes at the same time and fails the test on an error.
func (p *powered) each(which []int, do func(i int) error) {
	p.t.Helper()
	errs := make([]error, len(which))
	var wg sync.WaitGroup
	for k, i := range which {
		wg.Go(func() { errs[k] = do(i) })
	}
	wg.Wait()
	must(p.t, errors.Join(errs...))
}

// rounds cuts the power repeatedly under load and checks the writes after each cut. At the end
// it checks all of them again, also in the history.
func (p *powered) rounds(n int, which func(round int) []int) {
	p.t.Helper()
	var ledgers []*harness.Ledger
	for round := range n {
		load := p.StartBatchingWriters(fmt.Sprintf("power/%02d", round), 16, 256)
		blobs := p.StartWriters(fmt.Sprintf("blobs/%02d", round), 1, blobSize)
		stopCollections := func() {}
		if round%2 == 0 { // each collection takes a checkpoint, so only the other rounds replay much
			stopCollections = startCollections(p.t, p.Cluster)
		}
		harness.Hold(p.t.Context(), time.Duration(500+rand.IntN(1500))*time.Millisecond)
		load.Run(p.t, 0)
		nodes := which(round)
		as := []cutAs{goingOn, frozen}[(round+round/2)%2] // which() may alternate, too
		p.cut(as, nodes...)
		p.WaitReady(testkit.Timeout)
		load.Stop()
		blobs.Stop()
		stopCollections()
		p.t.Logf("round %d: power cut on %v, %s", round+1, nodes, as)
		for _, l := range []*harness.Ledger{load.Ledger, blobs.Ledger} {
			l.NoWrongErrors(p.t)
			p.Verify(p.t, l)
			ledgers = append(ledgers, l)
		}
	}
	for _, l := range ledgers {
		p.Verify(p.t, l)
		p.VerifyPast(p.t, l)
	}
	// A rebuilt engine would hide the loss of a durable blob.
	for _, n := range p.Nodes {
		require.Empty(p.t, regexp.MustCompile(`engine is rebuilt.*(blob|large record).*`).FindString(n.Log(64<<20)))
	}
}

// blobSize is the size of a value that the engine stores as a blob.
const blobSize = 5000

// startCollections writes garbage between the other blobs, and makes the nodes collect it. It
// ignores errors, because the nodes have faults.
func startCollections(t testing.TB, c *harness.Cluster) (stop func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		for ctx.Err() == nil {
			n := c.Nodes[rand.IntN(len(c.Nodes))]
			_, _ = n.Put(ctx, "garbage", randomValue()[:64<<10], "")
			_, _ = n.Do(ctx, "POST", "/admin/gc", nil)
			harness.Hold(ctx, 200*time.Millisecond)
		}
	})
	return func() {
		cancel()
		wg.Wait()
	}
}

// roundsEnv returns the settings for rounds. The history keeps all of them, also on a fast machine.
// Snapshots are frequent, so that the power cuts also test their durability.
func roundsEnv() map[string]string {
	env := longHistory()
	env["KONSUL_RAFT_SNAPSHOT_THRESHOLD"] = testkit.Size("200", "3000")
	env["KONSUL_RAFT_TRAILING_LOGS"] = testkit.Size("50", "500")
	env["KONSUL_RAFT_SNAPSHOT_INTERVAL"] = "500ms"
	return env
}

func TestPowerCutOnOneNode(t *testing.T) {
	harness.Parallel(t)
	p := newPowered(t, 3, "xfs", harness.Options{Env: roundsEnv()})
	p.rounds(testkit.Size(2, 10), func(round int) []int {
		if round%2 == 0 { // the leader in every other round
			for i, n := range p.Nodes {
				if n == p.Leader() {
					return []int{i}
				}
			}
		}
		return []int{rand.IntN(3)}
	})
}

func TestPowerCutOnAllNodes(t *testing.T) {
	harness.Parallel(t)
	for _, kind := range []string{"xfs", "ext4"} {
		t.Run(kind, func(t *testing.T) {
			harness.Parallel(t)
			p := newPowered(t, 3, kind, harness.Options{Env: roundsEnv()})
			p.rounds(testkit.Size(2, 10), func(int) []int { return []int{0, 1, 2} })
		})
	}
}

func TestPowerCutOnASingleNodeCluster(t *testing.T) {
	harness.Parallel(t)
	for _, kind := range []string{"xfs", "ext4"} {
		t.Run(kind, func(t *testing.T) {
			harness.Parallel(t)
			p := newPowered(t, 1, kind, harness.Options{Env: roundsEnv()})
			p.rounds(testkit.Size(2, 10), func(int) []int { return []int{0} })
		})
	}
}

// Before the first snapshot only the log has the writes. A node that has lost a part of its log
// then starts without an error, so the ledger must detect the loss.
func TestPowerCutBeforeTheFirstSnapshot(t *testing.T) {
	harness.Parallel(t)
	p := newPowered(t, 3, "xfs", harness.Options{})
	load := p.StartBatchingWriters("early", 4, 256)
	load.Run(t, 500*time.Millisecond)
	for _, d := range p.disks { // as the kernel does every half minute
		must(t, d.flush())
	}
	load.Run(t, 300*time.Millisecond)
	p.cut(frozen, 0, 1, 2)
	p.WaitReady(testkit.Timeout)
	// Verify waits for the highest acknowledged index. After a loss only new writes reach it.
	for before := load.Acked(); load.Acked() < 2*before; {
		load.Run(t, 0)
	}
	load.Stop()
	load.NoWrongErrors(t)
	p.Verify(t, load.Ledger)
	p.VerifyPast(t, load.Ledger)
}
