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

// probes records the heartbeats that Probe sends: one at a time to each voter, unless it is
// distant.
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

// Probe sends a heartbeat to each of the voters as soon as possible, if this node leads in term. It
// does not wait: the responses go to Acks.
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
		if t.isDistant(p.to.ID) {
			p = t.pipelineProbes(p, next)
		}
		if !t.leads(p.term, p.to.ID) || t.sendProbe(p) {
			continue
		}
		select {
		case <-time.After(probePause):
		case <-t.stop:
		}
	}
}

// pipelineProbes sends p and the following heartbeats for a distant voter, without waiting for each
// response. It ends at anything but success, and returns the newest heartbeat. The caller sends
// that again, which makes up for all that have no response.
func (t *Transport) pipelineProbes(p probe, next <-chan probe) probe {
	to := p.to
	stream, err := t.NetworkTransport.AppendEntriesPipeline(to.ID, peerAt(to.ID, to.Address))
	if err != nil {
		return p
	}
	defer stream.Close()
	var inFlight []ack // oldest first, as the responses arrive
	due := true        // p is not sent yet
	for p.to == to && t.isDistant(to.ID) {
		if due && len(inFlight) < MaxWindow {
			if !t.maySend(p.term, to.ID) {
				return p
			}
			due = false
			inFlight = append(inFlight, t.Acks.sending())
			if _, err := stream.AppendEntries(t.heartbeatOf(p.term), new(raft.AppendEntriesResponse)); err != nil {
				return p
			}
		}
		select {
		case newer, open := <-next:
			if !open {
				return p
			}
			p = newer
			due = true
		case f := <-stream.Consumer():
			if f.Error() != nil || !isAccepted(f.Request(), f.Response()) {
				return p
			}
			t.heartbeatAccepted(to.ID, to.Address, f.Request().Term, inFlight[0])
			inFlight = inFlight[1:]
		}
	}
	return p
}

// sendProbe sends one heartbeat, and reports whether the voter accepted it.
func (t *Transport) sendProbe(p probe) bool {
	var resp raft.AppendEntriesResponse
	err := t.AppendEntries(p.to.ID, p.to.Address, t.heartbeatOf(p.term), &resp)
	return err == nil && resp.Success
}

// heartbeatOf returns the same heartbeat as raft sends in term.
func (t *Transport) heartbeatOf(term uint64) *raft.AppendEntriesRequest {
	return &raft.AppendEntriesRequest{RPCHeader: t.Header(), Term: term}
}
