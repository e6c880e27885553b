package transport

import (
	"errors"
	"time"

	"github.com/hashicorp/raft"

	"github.com/neogan74/konsul/internal/failpoint"
)

var (
	errPipelineEnded = errors.New("the pipeline has ended")
	errNotAccepted   = errors.New("the follower has refused the message")
)

// pipeline sends entries to a distant follower without waiting for each response. It handles only
// success, and leaves everything else to Transport.AppendEntries; see "The pipeline" in
// raftstore/internal/transport/DESIGN.md.
//
// Raft calls AppendEntries and Close from the follower's goroutine, and reads Consumer in another.
type pipeline struct {
	t      *Transport
	id     raft.ServerID
	target raft.ServerAddress

	stream raft.AppendPipeline // the library's pipeline, on a connection of its own
	window Window
	// unacknowledged has all entries that Raft has passed and the follower has not acknowledged.
	unacknowledged raft.AppendEntriesRequest
	responses      chan raft.AppendFuture
}

// AppendEntriesPipeline implements raft.Transport. Raft asks for a pipeline after each successful
// message. It gets one if the follower is distant, and does not lag.
func (t *Transport) AppendEntriesPipeline(id raft.ServerID, target raft.ServerAddress) (raft.AppendPipeline, error) {
	if !t.isDistant(id) || t.lags(id) {
		return nil, raft.ErrPipelineReplicationNotSupported
	}
	stream, err := t.NetworkTransport.AppendEntriesPipeline(id, peerAt(id, target))
	if err != nil {
		return nil, err
	}
	return &pipeline{t: t, id: id, target: target, stream: stream, responses: make(chan raft.AppendFuture)}, nil
}

func (t *Transport) isDistant(id raft.ServerID) bool { return t.Acks.RoundTrip(id) >= distant }

// lags reports whether the entries that a follower lacks fill half a message. A full message would
// end its pipeline, which costs a connection.
func (t *Transport) lags(id raft.ServerID) bool {
	_, last := t.LastLog()
	stored := t.Acks.Stored(id, t.node.Load().raft.CurrentTerm())
	return last >= stored+uint64(t.MaxEntries)/2
}

// AppendEntries implements raft.AppendPipeline. It returns when Raft has another message and the
// window is not full, or when nothing is in flight. An error ends the pipeline. Raft ignores
// the future, so there is none.
func (p *pipeline) AppendEntries(
	m *raft.AppendEntriesRequest, _ *raft.AppendEntriesResponse,
) (raft.AppendFuture, error) {
	p.add(m)
	// Raft sends one message for each append. If that is full, the follower would never catch up.
	if len(m.Entries) >= p.t.MaxEntries || !p.t.isDistant(p.id) {
		return nil, p.end()
	}
	if err := p.send(m); err != nil {
		return nil, p.end()
	}
	if err := p.receiveUntilLogExceeds(lastIndex(m)); err != nil {
		return nil, p.end()
	}
	return nil, nil
}

// lastIndex returns the index up to which a follower has the log after it has accepted m.
func lastIndex(m *raft.AppendEntriesRequest) uint64 { return m.PrevLogEntry + uint64(len(m.Entries)) }

// add records a message as unacknowledged. It continues the previous one, unless a later leader has
// changed the log. Then the transport is Muted, and sends neither of them.
func (p *pipeline) add(m *raft.AppendEntriesRequest) {
	if p.window.InFlight() == 0 {
		p.unacknowledged = *m
		return
	}
	p.unacknowledged.Entries = append(p.unacknowledged.Entries, m.Entries...)
}

// send sends the parts of a message, each as soon as the window is not full.
func (p *pipeline) send(m *raft.AppendEntriesRequest) error {
	if err := p.t.awaitCommit(p.id, m); err != nil {
		return err
	}
	for part, err := range split(m, p.t.Log, maxMessage) {
		if err != nil {
			return err
		}
		for p.window.Full() {
			if err := p.receive(<-p.stream.Consumer()); err != nil {
				return err
			}
		}
		if p.window.InFlight() > 0 {
			failpoint.Hit("pipeline.overlap")
		}
		if p.t.Muted(m.Term) {
			return errMuted
		}
		part = p.t.withCommit(withPrevious(part, p.t.Log))
		if _, err := p.stream.AppendEntries(part, new(raft.AppendEntriesResponse)); err != nil {
			return err
		}
		p.window.Begin()
	}
	return nil
}

// receiveUntilLogExceeds receives responses until the log has an entry after sent and the window
// is not full, or until nothing is in flight. Entries that arrive while the window is full then
// share a message.
func (p *pipeline) receiveUntilLogExceeds(sent uint64) error {
	for p.window.InFlight() > 0 {
		var appended <-chan struct{}
		if !p.window.Full() {
			appended = p.t.Log.Exceeds(sent)
		}
		select {
		case <-appended:
			return nil
		case response := <-p.stream.Consumer():
			if err := p.receive(response); err != nil {
				return err
			}
		}
	}
	return nil
}

// receive passes the response to the oldest message in flight to Raft, if it is a success.
func (p *pipeline) receive(f raft.AppendFuture) error {
	p.window.End()
	if err := f.Error(); err != nil {
		// If the network has dropped this connection in silence, it has also dropped the idle ones.
		// The next message would wait for another timeout on one of them.
		p.t.CloseStreams()
		return err
	}
	m := f.Request()
	if !isAccepted(m, f.Response()) {
		return errNotAccepted
	}
	if len(m.Entries) > 0 { // an empty message needs no sync
		p.window.Observe(time.Since(f.Start()), p.t.Acks.RoundTrip(p.id))
	}
	if err := p.t.stored(p.id, m); err != nil {
		return err
	}
	if err := p.t.checkAddress(p.id, p.target); err != nil {
		return err
	}
	p.drop(m.Entries)
	p.responses <- f
	return nil
}

// drop removes the first entries from the unacknowledged ones.
func (p *pipeline) drop(entries []*raft.Log) {
	if len(entries) == 0 {
		return
	}
	last := entries[len(entries)-1]
	p.unacknowledged.PrevLogEntry = last.Index
	p.unacknowledged.PrevLogTerm = last.Term
	p.unacknowledged.Entries = p.unacknowledged.Entries[len(entries):]
}

// end sends the unacknowledged entries as an ordinary message, and passes the response to Raft. It
// always returns an error, with which Raft leaves the pipeline. Raft would send the entries again
// itself, but only after its next append or after CommitTimeout.
func (p *pipeline) end() error {
	_ = p.stream.Close() // never fails
	result := &exchanged{start: time.Now(), request: p.unacknowledged}
	if err := p.t.AppendEntries(p.id, p.target, &result.request, &result.response); err != nil {
		return err
	}
	p.responses <- result
	return errPipelineEnded
}

// Consumer implements raft.AppendPipeline. It yields no failed exchange, because Raft would count
// that as a contact with the follower.
func (p *pipeline) Consumer() <-chan raft.AppendFuture { return p.responses }

// Close implements raft.AppendPipeline.
func (p *pipeline) Close() error { return p.stream.Close() }

// exchanged is the raft.AppendFuture of a message that has its response.
type exchanged struct {
	start    time.Time
	request  raft.AppendEntriesRequest
	response raft.AppendEntriesResponse
}

func (e *exchanged) Error() error                          { return nil }
func (e *exchanged) Start() time.Time                      { return e.start }
func (e *exchanged) Request() *raft.AppendEntriesRequest   { return &e.request }
func (e *exchanged) Response() *raft.AppendEntriesResponse { return &e.response }
