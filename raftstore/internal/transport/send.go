package transport

import (
	"errors"
	"io"
	"math"
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

var (
	errMuted        = errors.New("not sent: this node has given up its leadership")
	errNotCandidate = errors.New("not sent: this node does not campaign")
	errMoved        = errors.New("the member has a new address")
	errLogGone      = errors.New("not sent: the log no longer continues after this snapshot")
)

// AppendEntries implements raft.Transport. Heartbeats come this way, too; their responses confirm
// leadership.
func (t *Transport) AppendEntries(
	id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) error {
	if t.Muted(args.Term) {
		return errMuted
	}
	if !isHeartbeat(args) {
		if err := t.awaitCommit(id, args); err != nil {
			return err
		}
		if err := t.sendParts(id, target, args, resp); err != nil {
			return err
		}
		if !resp.Success && resp.Term <= args.Term && resp.LastLog == 0 && t.FoundEmpty != nil {
			t.FoundEmpty()
		}
		return t.checkAddress(id, target)
	}
	sent := t.Acks.sending()
	send := repeated(func() error { return t.exchange(id, target, args, resp) })
	if err := t.contacts.call(id, target, send); err != nil {
		return err
	}
	if resp.Term > args.Term {
		t.newerTerm.Store(resp.Term)
	}
	if isAccepted(args, resp) {
		t.heartbeatAccepted(id, target, args.Term, sent)
	}
	return nil
}

// isAccepted reports whether a follower has accepted a message, and is in the term of its sender.
func isAccepted(m *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) bool {
	return resp.Success && resp.Term == m.Term
}

// heartbeatAccepted records that a follower has accepted a heartbeat of term.
func (t *Transport) heartbeatAccepted(id raft.ServerID, target raft.ServerAddress, term uint64, sent ack) {
	if hook := t.OnHeartbeatResponse.Load(); hook != nil {
		(*hook)(id)
	}
	t.Acks.received(id, term, sent)
	t.needs.responded(id)
	t.stayConnected(id, target)
}

// Moving must enclose a change of the members that may give one another address. After a successful
// exchange, raft reads the member's record without its lock, while its main goroutine may store the
// new address there (updateLastAppended in v1.7.3). So exchanges with the former address fail from
// now on, and Moving leaves raft the time to handle the last one that has succeeded.
func (t *Transport) Moving(id raft.ServerID, to raft.ServerAddress) (done func()) {
	moves := func(s raft.Server) bool { return s.ID == id && s.Address != to }
	if !slices.ContainsFunc(t.servers(), moves) {
		return func() {}
	}
	t.moving.Store(id, to)
	time.Sleep(movePause)
	return func() { t.moving.Delete(id) }
}

const movePause = 20 * time.Millisecond

// checkAddress fails an exchange with the former address of a member, so that raft repeats it.
func (t *Transport) checkAddress(id raft.ServerID, target raft.ServerAddress) error {
	if to, ok := t.moving.Load(id); ok && to != target {
		return errMoved
	}
	return nil
}

// exchange is one exchange of AppendEntries.
func (t *Transport) exchange(
	id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) error {
	err := t.NetworkTransport.AppendEntries(id, peerAt(id, target), args, resp)
	return t.checkResponse(id, args.Term, resp.Term, err)
}

// stored is called when a follower has acknowledged a message. It returns when this node, too, has
// the entries on disk: only then may raft see the response, see raftlog.Flusher.
func (t *Transport) stored(id raft.ServerID, args *raft.AppendEntriesRequest) error {
	last := lastIndex(args)
	t.Acks.appended(id, args.Term, last)
	t.noteStored(id, last, args.LeaderCommitIndex)
	if len(args.Entries) == 0 {
		return nil
	}
	return t.Log.Flush.Wait(last)
}

// noteStored records that a follower has the log up to index; see needs.stored.
func (t *Transport) noteStored(id raft.ServerID, index, commit uint64) {
	if last, err := t.Log.LastIndex(); err == nil { // it fails only if the log is closed
		t.needs.stored(id, index, commit, last)
	}
}

// repeated repeats a call that fails at once. Raft keeps connections, and all those to a restarted
// node are dead.
func repeated(call func() error) func() error {
	return func() (err error) {
		for range maxPool + 1 {
			begun := time.Now()
			err = call()
			if err == nil || time.Since(begun) > time.Second {
				break
			}
		}
		return err
	}
}

// RequestVote implements raft.Transport.
func (t *Transport) RequestVote(
	id raft.ServerID, target raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse,
) error {
	if !t.MayCampaign(args.LeadershipTransfer) {
		return errNotCandidate
	}
	err := t.contacts.call(id, target, repeated(func() error {
		return t.NetworkTransport.RequestVote(id, peerAt(id, target), args, resp)
	}))
	return t.checkResponse(id, args.Term, resp.Term, err)
}

// RequestPreVote implements raft.WithPreVote.
func (t *Transport) RequestPreVote(
	id raft.ServerID, target raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse,
) error {
	if !t.MayCampaign(false) { // also before Start, when the voters are not known
		return errNotCandidate
	}
	t.awaitTurn(time.Now(), t.voters())
	return t.requestPreVoteNow(id, target, args, resp)
}

func (t *Transport) requestPreVoteNow(
	id raft.ServerID, target raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse,
) error {
	if !t.MayCampaign(false) {
		return errNotCandidate
	}
	err := t.contacts.call(id, target, repeated(func() error {
		return t.NetworkTransport.RequestPreVote(id, peerAt(id, target), args, resp)
	}))
	return t.checkResponse(id, args.Term, resp.Term, err)
}

// TimeoutNow implements raft.Transport.
func (t *Transport) TimeoutNow(
	id raft.ServerID, target raft.ServerAddress, args *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse,
) error {
	return repeated(func() error { return t.NetworkTransport.TimeoutNow(id, peerAt(id, target), args, resp) })()
}

// InstallSnapshot implements raft.Transport. After a failure it returns only when another attempt
// is worth its cost; see awaitResend.
func (t *Transport) InstallSnapshot(
	id raft.ServerID,
	target raft.ServerAddress,
	args *raft.InstallSnapshotRequest,
	resp *raft.InstallSnapshotResponse,
	data io.Reader,
) error {
	if t.Muted(args.Term) {
		return errMuted
	}
	t.Log.SendingSnapshot(args.LastLogIndex, args.LastLogTerm)
	t.needs.sending(id, args.LastLogIndex)
	err := t.NetworkTransport.InstallSnapshot(id, snapshotPeerAt(id, target), args, resp,
		&sentSnapshot{data, t, id, args})
	err = t.checkResponse(id, args.Term, resp.Term, err)
	if err != nil || !resp.Success {
		t.needs.forget(id) // the next attempt sends the newest snapshot
		// An open file would keep its disk space during the wait, even if a newer snapshot replaces
		// it. Raft closes it again, and ignores that error.
		if file, ok := data.(io.Closer); ok {
			_ = file.Close() // it was only read
		}
		if err != nil && !errors.Is(err, errMuted) {
			t.log.Warn("a snapshot has failed, and is sent again when the follower can take it",
				"node", id, "error", err)
		}
		t.awaitResend(id, args, resp)
		return err
	}
	t.failedSnapshots.Delete(id)
	t.noteStored(id, args.LastLogIndex, math.MaxUint64)
	return nil
}

// sentSnapshot is the data of a snapshot on its way to a follower. It ends with an error when the
// snapshot has become useless: its sender no longer leads, or no longer has the log after it. Raft
// would send it to the end, and the follower can do nothing else meanwhile.
type sentSnapshot struct {
	data io.Reader
	t    *Transport
	to   raft.ServerID
	args *raft.InstallSnapshotRequest
}

func (s *sentSnapshot) Read(b []byte) (int, error) {
	if !s.t.leads(s.args.Term, s.to) {
		return 0, errMuted
	}
	first, err := s.t.Log.FirstIndex()
	if err != nil {
		return 0, err
	}
	if first > s.args.LastLogIndex+1 {
		return 0, errLogGone
	}
	s.t.needs.sending(s.to, s.args.LastLogIndex)
	return s.data.Read(b)
}
