package cli

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/clock/sleep"
)

const (
	restorePollEvery   = 250 * time.Millisecond
	restorePollTimeout = 2 * time.Second
)

// followRestore shows the progress of a restore in the cluster until ctx ends. total is the size of
// the backup in bytes; 0 = unknown. It reports no errors, because only the response to the restore
// has its outcome.
func followRestore(ctx context.Context, out io.Writer, c *client.Client, total int64) {
	meter := newLoggedGauge(out, "checking on the node", 0)
	defer func() { meter.done() }()
	meter.at(0)
	poller := restorePoller{client: c, last: wire.RestoreProgress{Phase: wire.RestoreNone}}
	for sleep.For(ctx, restorePollEvery) == nil {
		before := poller.last.Phase
		poller.poll(ctx)
		p := poller.last
		if p.Phase != before {
			meter.done()
			meter = newLoggedGauge(out, p.Activity(), cmp.Or(total, p.TotalBytes))
		}
		if total > 0 {
			p.DoneBytes = min(p.DoneBytes, total) // nodes round up
		}
		meter.at(p.DoneBytes)
	}
}

// restorePoller asks for the progress of a restore. Behind a load balancer, each response may come
// from another node, so it ignores those of an earlier phase.
type restorePoller struct {
	client *client.Client
	last   wire.RestoreProgress
	// refused is set when the token no longer works. Each further request would add a refusal to
	// the audit log.
	refused bool
}

// poll updates last if a node responds.
func (r *restorePoller) poll(ctx context.Context) {
	if r.refused {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, restorePollTimeout)
	defer cancel()
	p, err := r.client.Backups().RestoreProgress(ctx)
	r.refused = errors.Is(err, client.ErrUnauthenticated) || errors.Is(err, client.ErrForbidden)
	committed := phaseOrder(r.last.Phase) >= phaseOrder(wire.RestoreVerifying)
	switch {
	case committed && (r.refused || p.Phase == wire.RestoreNone):
		// This node has switched, with --with-acl to other tokens. The restore waits for all nodes.
		r.last = wire.RestoreProgress{Phase: wire.RestoreFinishing}
	case err == nil && phaseOrder(p.Phase) >= phaseOrder(r.last.Phase):
		r.last = p
	}
}

// phaseOrder returns the position of a phase in a restore; -1 if it is unknown.
func phaseOrder(phase string) int {
	phases := []string{
		wire.RestoreNone, wire.RestoreReplicating, wire.RestorePreparing,
		wire.RestoreVerifying, wire.RestoreBuilding, wire.RestoreFinishing,
	}
	return slices.Index(phases, phase)
}
