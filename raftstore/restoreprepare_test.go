package raftstore_test

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/raftstoretest"
)

// preparing is a restore that waits for a member whose state machine hangs. The other two have
// prepared the COMMIT. The backup has only the key "saved".
type preparing struct {
	*raftstoretest.Cluster
	resume func() // lets the member continue
	ended  chan error
}

func beginPreparing(ctx context.Context, t *testing.T) preparing {
	t.Helper()
	var hanging atomic.Pointer[string]
	resumed := make(chan struct{})
	c := raftstoretest.New(t, 3, func(_ int, cfg *raftstore.Config) {
		cfg.BeforeApply(func() {
			if id := hanging.Load(); id != nil && *id == cfg.NodeID {
				<-resumed
			}
		})
	})
	p := preparing{c, sync.OnceFunc(func() { close(resumed) }), make(chan error, 1)}
	t.Cleanup(p.resume)
	leader, followers := c.Leader(), c.Followers()
	leader.MustPut("saved", "v")
	src := raftstoretest.Source(t, raftstoretest.Save(t, leader, 0))
	hanging.Store(&followers[1].ID)
	go func() {
		_, err := leader.Store.Restore(ctx, src, raftstore.RestoreOptions{By: acl.Unrestricted("test")})
		p.ended <- err
	}()
	for _, n := range []*raftstoretest.Node{leader, followers[0]} {
		testkit.Until(t, n.ID+" to prepare", func() bool {
			progress, err := n.Store.RestoreProgress()
			return err == nil && progress.Phase == wire.RestorePreparing
		})
	}
	return p
}

func TestWritesContinueWhileARestoreIsPrepared(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p := beginPreparing(testkit.Context(t), t)
		leader := p.Leader()
		written := leader.MustPut("meanwhile", "v")
		require.Zero(t, leader.Store.FSM().RestoreIndex())

		testkit.Until(t, "the COMMIT without the member that hangs", func() bool {
			return leader.Store.FSM().RestoreIndex() > written
		})
		p.resume()
		require.NoError(t, <-p.ended)
		p.CheckEqual()
		require.NotContains(t, raftstoretest.Contents(t, leader), "meanwhile")
	})
}

func TestARestoreThatIsCancelledWhileItIsPrepared(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		p := beginPreparing(ctx, t)
		p.Leader().MustPut("meanwhile", "v")
		want := raftstoretest.Contents(t, p.Leader())
		cancel()
		err := <-p.ended
		require.ErrorIs(t, err, context.Canceled)
		require.NotErrorIs(t, err, raftstore.ErrOutcomeUnknown)
		p.resume()
		noPieces(t, p.Cluster)
		for _, n := range p.Nodes {
			raftstoretest.WantContents(t, n, want)
			require.Zero(t, n.Store.FSM().RestoreIndex())
			oneEngine(t, n)
		}
	})
}

func TestARestoreDoesNotWaitForAnAbsentMember(t *testing.T) {
	for name, leave := range map[string]func(*raftstoretest.Node){
		"down": (*raftstoretest.Node).Stop, "silent": (*raftstoretest.Node).Vanish,
	} {
		bubble.Run(t, name, func(t *testing.T) {
			c := raftstoretest.New(t, 3)
			leader := c.Leader()
			leader.MustPut("k", "saved")
			saved := raftstoretest.Save(t, leader, 0)
			leader.MustPut("k", "later")
			leave(c.Followers()[0])
			restore(t, leader, saved)
			require.Equal(t, "saved", leader.MustGet("k"))
		})
	}
}
