package transport

import (
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// probePause follows a heartbeat that failed, so that each read does not dial a member that is
// down. Raft's own heartbeats continue, and their responses count, too.
const probePause = 100 * time.Millisecond

// probes records the heartbeats that Probe sends: at most one at a time to each voter.
type probes struct {
	mu sync.Mutex
	// next has the heartbeat that waits for each voter's goroutine. The goroutines stay, because a
	// new one would grow its stack for each heartbeat.
	next map[raft.ServerID]chan probe
}

type probe struct {
	to   raft.Server
	term uint64
}

// Probe sends a heartbeat to each of the voters now, or after the one in progress, if this node
// leads in term. It does not wait: the responses go to Acks.
func (t *Transport) Probe(term uint64, voters []raft.ServerID) {
	t.probes.mu.Lock()
	defer t.probes.mu.Unlock()
	if t.isClosed() {
		return
	}
	for _, srv := range t.servers() {
		if slices.Contains(voters, srv.ID) {
			t.queueProbe(probe{to: srv, term: term})
		}
	}
}

// queueProbe replaces the heartbeat that waits for a voter. The caller holds probes.mu.
func (t *Transport) queueProbe(p probe) {
	next := t.probes.next[p.to.ID]
	if next == nil {
		t.probes.keepOnly(t.servers())
		next = make(chan probe, 1)
		t.probes.next[p.to.ID] = next
		t.wg.Go(func() { t.sendProbes(next) })
	}
	select {
	case waiting := <-next:
		p.term = max(p.term, waiting.term)
	default:
	}
	next <- p
}

// keepOnly ends the goroutines of all nodes but members. The caller holds mu.
func (p *probes) keepOnly(members []raft.Server) {
	for id, next := range p.next {
		if !slices.ContainsFunc(members, func(srv raft.Server) bool { return srv.ID == id }) {
			close(next)
			delete(p.next, id)
		}
	}
}

// sendProbes sends the heartbeats for one voter.
func (t *Transport) sendProbes(next <-chan probe) {
	for p := range next {
		if !t.leads(p.term, p.to.ID) || t.sendProbe(p) {
			continue
		}
		select {
		case <-time.After(probePause):
		case <-t.stop:
		}
	}
}

// sendProbe sends the same heartbeat as raft does, and reports whether the voter accepted it.
func (t *Transport) sendProbe(p probe) bool {
	heartbeat := &raft.AppendEntriesRequest{RPCHeader: t.Header(), Term: p.term}
	var resp raft.AppendEntriesResponse
	err := t.AppendEntries(p.to.ID, p.to.Address, heartbeat, &resp)
	return err == nil && resp.Success
}
