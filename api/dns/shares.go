package dns

import (
	"context"
	"runtime"
	"strings"
	"time"

	wire "github.com/miekg/dns"

	"github.com/neogan74/konsul/internal/fair"
)

// The address of a client does not tell programs apart: those of a host have the same one, and so
// do all clients of a local resolver. It can also be forged. So the pools of this package are
// shared among the services that are asked for, and only then among the clients.

const (
	// freeWork is how much work a query may do without a turn. The unit is the visit of one usual
	// instance, which takes about a microsecond. A response of 1232 bytes has up to 77 instances.
	freeWork = 256
	// turnTimeout bounds the wait for a turn. By then the client has asked again.
	turnTimeout = 2 * time.Second
)

// query is a query in progress. One goroutine uses it.
type query struct {
	*wire.Msg
	udp   bool
	size  int // of the largest response, in bytes
	owner fair.Owner
	// ctx ends when the query must give way to a smaller owner. It is set by pools.run.
	ctx context.Context

	turns *fair.Pool
	turn  *fair.Claim // nil without a turn
	work  int
}

// ownerOf returns the owner of a client's query. Each service is a group. The other names of the
// zone are one group, and so are all names outside of it.
func ownerOf(req *wire.Msg, zone, client string) fair.Owner {
	if len(req.Question) != 1 {
		return fair.Owner{Group: "zone", Member: client}
	}
	name := req.Question[0].Name
	if !wire.IsSubDomain(zone, name) {
		// If the name servers of example.com hang, all names below it do. So they have one owner.
		domain, _ := wire.PrevLabel(name, 2)
		return fair.Owner{Group: "outside", Member: client + " " + strings.ToLower(name[domain:])}
	}
	labels := labelsOf(name, zone)
	if at := parse(labels, datacenterIn(labels)); at.kind == serviceKind {
		return fair.Owner{Group: "service " + at.name, Member: client}
	}
	return fair.Owner{Group: "zone", Member: client}
}

// pools bound the queries of a DNS port, or those over HTTP.
type pools struct {
	queries *fair.Pool
	// turns bounds the costly queries that run at a time. It leaves a processor for the cheap ones.
	turns *fair.Pool
}

func newPools() pools {
	return pools{queries: fair.NewPool(maxQueries), turns: fair.NewPool(int64(max(runtime.GOMAXPROCS(0)-1, 1)))}
}

// run calls answer while q counts as in progress. It reports false instead if there are too many
// queries, and the owner of q has used its share.
func (p pools) run(ctx context.Context, q *query, answer func()) bool {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	slot := &fair.Claim{Owner: q.owner, Revoke: cancel}
	if err := p.queries.Take(ctx, slot); err != nil {
		return false
	}
	defer p.queries.Release(slot)
	q.ctx = ctx
	q.turns = p.turns
	answer()
	return true
}

// spend counts work that the query is about to do. Beyond freeWork it waits for a turn, which lasts
// until endTurn. After an error the query must stop.
func (q *query) spend(work int) error {
	q.work += work
	if q.work <= freeWork {
		return nil
	}
	if q.turn != nil {
		return q.ctx.Err()
	}
	ctx, cancel := context.WithTimeout(q.ctx, turnTimeout)
	defer cancel()
	turn := &fair.Claim{Owner: q.owner}
	if err := q.turns.Wait(ctx, turn); err != nil {
		return err
	}
	q.turn = turn
	return nil
}

// endTurn ends the query's turn, if it has one. Call it before anything that may wait.
func (q *query) endTurn() {
	if q.turn != nil {
		q.turns.Release(q.turn)
	}
	q.turn = nil
	q.work = 0
}

// failure returns the response SERVFAIL.
func (q *query) failure() *wire.Msg { return new(wire.Msg).SetRcode(q.Msg, wire.RcodeServerFailure) }
