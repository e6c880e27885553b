package transport

import (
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
	// next has an entry for each voter with a heartbeat in progress. It is the heartbeat that
	// follows, or nil.
	next map[raft.ServerID]*probe
}

type probe struct {
	to   raft.Server
	term uint64
}

// Probe sends a heartbeat to each other voter now, or after the one in progress, if this node leads
// in term. It does not wait: the responses go to Acks.
func (t *Transport) Probe(term uint64) {
	t.probes.mu.Lock()
	defer t.probes.mu.Unlock()
	select {
	case <-t.stop:
		return
	default:
	}
	self := raft.ServerID(t.Dialer.Identity.NodeID())
	for _, srv := range t.servers() {
		if srv.Suffrage != raft.Voter || srv.ID == self {
			continue
		}
		_, running := t.probes.next[srv.ID]
		t.probes.next[srv.ID] = &probe{to: srv, term: term}
		if !running {
			t.wg.Go(func() { t.sendProbes(srv.ID) })
		}
	}
}

// sendProbes sends heartbeats to a voter until none is left.
func (t *Transport) sendProbes(id raft.ServerID) {
	for p := t.probes.take(id); p != nil; p = t.probes.take(id) {
		if !t.leads(p.term, id) || t.sendProbe(p) {
			continue
		}
		select {
		case <-time.After(probePause):
		case <-t.stop:
		}
	}
}

// take returns the next heartbeat for a voter. After nil the caller must end.
func (p *probes) take(id raft.ServerID) *probe {
	p.mu.Lock()
	defer p.mu.Unlock()
	next := p.next[id]
	if next == nil {
		delete(p.next, id)
		return nil
	}
	p.next[id] = nil
	return next
}

// sendProbe sends the same heartbeat as raft does, and reports whether the voter accepted it.
func (t *Transport) sendProbe(p *probe) bool {
	self := t.Dialer.Identity.NodeID()
	addr := t.EncodePeer(raft.ServerID(self), t.LocalAddr())
	header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(self), Addr: addr}
	var resp raft.AppendEntriesResponse
	err := t.AppendEntries(p.to.ID, p.to.Address, &raft.AppendEntriesRequest{RPCHeader: header, Term: p.term}, &resp)
	return err == nil && resp.Success
}
