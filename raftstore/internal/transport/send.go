package transport

import (
	"errors"
	"io"
	"time"

	"github.com/hashicorp/raft"
)

var (
	errMuted        = errors.New("not sent: this node has given up its leadership")
	errNotCandidate = errors.New("not sent: this node does not campaign")
)

// AppendEntries implements raft.Transport. Heartbeats come this way, too; their responses confirm
// leadership.
func (t *Transport) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if t.muted.Load() {
		return errMuted
	}
	if !isHeartbeat(args) {
		return t.sendParts(id, target, args, resp)
	}
	sent := t.Acks.sending()
	if err := t.contacts.call(id, target, func() error { return t.exchange(id, target, args, resp) }); err != nil {
		return err
	}
	if checkResponse := t.OnHeartbeatResponse.Load(); checkResponse != nil {
		(*checkResponse)(id)
	}
	if resp.Term > args.Term {
		t.newerTerm.Store(resp.Term)
	}
	if resp.Success && resp.Term == args.Term {
		t.Acks.received(id, args.Term, sent)
	}
	return nil
}

// exchange is one exchange of AppendEntries.
func (t *Transport) exchange(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	err := t.NetworkTransport.AppendEntries(id, peerAt(id, target), args, resp)
	return t.checkResponse(id, args.Term, resp.Term, err)
}

// stored is called when a follower has acknowledged a message. It returns when this node, too, has
// the entries on disk: only then may raft see the response, see raftlog.Flusher.
func (t *Transport) stored(id raft.ServerID, args *raft.AppendEntriesRequest) error {
	if len(args.Entries) == 0 {
		t.Acks.appended(id, args.Term, args.PrevLogEntry)
		return nil
	}
	last := args.Entries[len(args.Entries)-1].Index
	t.Acks.appended(id, args.Term, last)
	return t.Log.Flush.Wait(last)
}

// repeated repeats a call that fails at once. Raft keeps connections, and all those to a restarted
// node are dead.
func repeated(call func() error) func() error {
	return func() (err error) {
		for range maxPool + 1 {
			begun := time.Now()
			if err = call(); err == nil || time.Since(begun) > time.Second {
				break
			}
		}
		return err
	}
}

// RequestVote implements raft.Transport.
func (t *Transport) RequestVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	if !t.MayCampaign(args.LeadershipTransfer) {
		return errNotCandidate
	}
	err := t.contacts.call(id, target, repeated(func() error { return t.NetworkTransport.RequestVote(id, peerAt(id, target), args, resp) }))
	return t.checkResponse(id, args.Term, resp.Term, err)
}

// RequestPreVote implements raft.WithPreVote.
func (t *Transport) RequestPreVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	if !t.MayCampaign(false) {
		return errNotCandidate
	}
	err := t.contacts.call(id, target, repeated(func() error { return t.NetworkTransport.RequestPreVote(id, peerAt(id, target), args, resp) }))
	return t.checkResponse(id, args.Term, resp.Term, err)
}

// TimeoutNow implements raft.Transport.
func (t *Transport) TimeoutNow(id raft.ServerID, target raft.ServerAddress, args *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error {
	return repeated(func() error { return t.NetworkTransport.TimeoutNow(id, peerAt(id, target), args, resp) })()
}

// InstallSnapshot implements raft.Transport.
func (t *Transport) InstallSnapshot(id raft.ServerID, target raft.ServerAddress, args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	if t.muted.Load() {
		return errMuted
	}
	leads := func() bool { return t.leads(args.Term, id) }
	err := t.NetworkTransport.InstallSnapshot(id, peerAt(id, target), args, resp, &whileLeading{data, leads})
	return t.checkResponse(id, args.Term, resp.Term, err)
}

// whileLeading ends a snapshot when its sender no longer leads. Raft would send it to the end,
// and the follower can do nothing else meanwhile.
type whileLeading struct {
	io.Reader
	leads func() bool
}

func (w *whileLeading) Read(b []byte) (int, error) {
	if !w.leads() {
		return 0, errMuted
	}
	return w.Reader.Read(b)
}
