package raftstore

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/fair"
	"github.com/neogan74/konsul/internal/peer"
	"github.com/neogan74/konsul/raftstore/internal/readindex"
	"github.com/neogan74/konsul/raftstore/internal/status"
	"github.com/neogan74/konsul/raftstore/timing"
)

// The methods of this package on internal/peer. Package restore has 5, 9, 21 and 24, and package
// replaced 22 and 23. Other packages' ids start at 100.
const (
	methodApply        uint16 = 1  // an encoded command -> timing.Stages and command.Result; leader
	methodReadIndex    uint16 = 2  // readindex.Request, or nothing -> readindex.Response; leader
	methodMember       uint16 = 3  // nothing -> memberResponse in JSON, or ErrNotMember; any node
	methodDisk         uint16 = 6  // nothing -> disk.Report; any node
	methodAwaitLock    uint16 = 13 // a session, a zero byte and a key -> nothing, at its turn; leader
	methodHistory      uint16 = 14 // see history.History.Serve; any node
	methodCommitNotice uint16 = 15 // readindex.Response -> nothing; follower
	methodCanLead      uint16 = 16 // nanoseconds in 8 bytes -> a bool in 1 byte; follower
	methodReadiness    uint16 = 17 // an index in 8 bytes -> transport.Readiness in 1 byte; follower

	// A version that changes the digest of a state must use another id.
	methodCompare uint16 = 12 // divergence.Report -> divergence.Round, in JSON; leader
)

// longestCall bounds the work for another node that would wait forever.
const longestCall = time.Minute

// manyCallers bounds the requests for a read index. They are tiny, so it admits thousands at a
// time.
var manyCallers = peer.Bounds{Request: 1024, Response: 256, InFlight: 64 << 20, Time: longestCall, Unguarded: true}

// forwardedCommands allows more than the proposal queue holds. So under overload it is the queue
// that refuses commands, and it refuses those of the largest tenant.
var forwardedCommands = peer.Bounds{
	Request:   command.MaxEntryBytes,
	Response:  peer.MaxBody,
	InFlight:  2 * maxInflightBytes,
	Time:      longestCall,
	Unguarded: true,
}

// registerMethods registers this package's methods. The unguarded ones call serves, whose
// ErrNotMember informs a node of its removal.
func (s *Store) registerMethods() {
	s.server.Guard = s.removal.guard
	s.server.Handle(methodApply, forwardedCommands, s.handleApply)
	s.server.Handle(methodReadIndex, manyCallers, s.handleReadIndex)
	s.server.Handle(methodAwaitLock, lockWaiters, s.handleAwaitLock)
	s.server.Handle(methodCompare, peer.Small(longestCall), s.handleCompare)
	history := peer.Small(fetchTimeout)
	history.Response = peer.MaxBody
	s.server.Handle(methodHistory, history, s.handleHistory)
	unguarded := peer.Small(longestCall)
	unguarded.Unguarded = true
	s.server.Handle(methodMember, unguarded, s.handleMember)
	s.server.Handle(methodDisk, peer.Small(longestCall), s.guard.handleDisk)
	s.server.Handle(methodCommitNotice, peer.Small(longestCall), s.handleCommitNotice)
	s.server.Handle(methodCanLead, peer.Small(longestCall), s.progress.handleCanLead)
	s.server.Handle(methodReadiness, peer.Small(longestCall), s.handleReadiness)
}

// handleApply responds to a command from another node. That node logs what its client gets. This
// one logs the cause of an error or a delay, with the same request id.
func (s *Store) handleApply(ctx context.Context, from string, data []byte) ([]byte, error) {
	s.forwarded.Set(time.Now())
	s.responding.Add(1)
	defer s.responding.Add(-1)
	var stages timing.Stages
	res, err := s.proposeForwarded(ctx, from, data, &stages)
	if took := stages.Total(); took >= timing.SlowRequest {
		s.log.Warn("slow forwarded write",
			append([]any{"request_id", peer.RequestID(ctx), "from", from}, stages.Fields(took)...)...)
	}
	if err != nil {
		s.log.Debug("a forwarded command failed", "request_id", peer.RequestID(ctx), "from", from, "error", err)
		return nil, status.Encode(err)
	}
	return proto.MarshalOptions{}.MarshalAppend(stages.ResponsePrefix(), res)
}

// proposeForwarded never forwards the command again: the caller looks for the leader.
func (s *Store) proposeForwarded(
	ctx context.Context, from string, data []byte, stages *timing.Stages,
) (*command.Result, error) {
	if err := s.serves(ctx, from); err != nil {
		return nil, err
	}
	// handleApply has counted the command before this check. So RefuseForwardedWrites waits for
	// every command that passes it.
	if s.refusesForwarded.Load() {
		return nil, ErrShuttingDown
	}
	if err := s.checkForwarded(data); err != nil {
		return nil, err
	}
	return s.propose(ctx, data, fair.FromContext(ctx), stages)
}

// checkForwarded fully validates a command from another node, because a command that cannot be
// applied would stop every replica. The node may run a later version, or have a bug. Only the
// leader itself raises the format: it has asked the members.
func (s *Store) checkForwarded(body []byte) error {
	if err := command.CheckEntry(body, s.Format()); err != nil {
		return fmt.Errorf("%w: the command is refused: %w", ErrNotReady, err)
	}
	if command.Type(body[1]) == command.Type_TYPE_FORMAT_RAISE {
		return fmt.Errorf("%w: only the leader raises the format of the log", ErrNotReady)
	}
	return nil
}

// handleReadIndex responds to a follower's request for a read index. Unless the request itself
// confirms this leader, it joins the next batch of this node's own reads.
func (s *Store) handleReadIndex(ctx context.Context, from string, request []byte) ([]byte, error) {
	if err := s.serves(ctx, from); err != nil {
		return nil, status.Encode(err)
	}
	index, ok := s.indexConfirmedBy(from, readindex.DecodeRequest(request))
	if ok {
		return s.indexResponseFor(index).Encode(), nil
	}
	index, err := s.indexes.Wait(ctx, s.deadlineOf(ctx))
	if err != nil {
		return nil, status.Encode(err)
	}
	return s.indexResponseFor(index).Encode(), nil
}

// handleMember returns a memberResponse to a member, and ErrNotMember to another node.
// A follower responds, too: the caller may not have the address of the leader.
func (s *Store) handleMember(ctx context.Context, from string, _ []byte) ([]byte, error) {
	err := s.serves(ctx, from)
	if err == nil || (errors.Is(err, ErrNotLeader) && s.isMember(from)) {
		return json.Marshal(s.removal.describe())
	}
	if errors.Is(err, ErrNotLeader) && s.hasCurrentMembers(ctx) && s.removalCommitted(ctx, from) {
		err = fmt.Errorf("%w: %s", ErrNotMember, from)
	}
	return nil, status.Encode(err)
}

// hasCurrentMembers reports whether Raft's configuration has every change that was committed before
// the call. Raft adopts the configuration of a snapshot only after the state is published, and
// raises its commit index after that.
func (s *Store) hasCurrentMembers(ctx context.Context) bool {
	return s.catchUp(ctx, ReadOptions{}) == nil && s.db.Published() <= s.raft.CommitIndex()
}

// removalCommitted reports whether this node's configuration lacks a node and is committed. It
// waits briefly for the commit. The next leader may undo a removal that is not committed, and a
// node that has stopped because of it would be missing for the majority.
func (n *node) removalCommitted(ctx context.Context, id string) bool {
	if n.isMember(id) {
		return false
	}
	last, err := n.logs.LastIndex() // a configuration is in the log before raft adopts it
	if err != nil {
		return false
	}
	committed := poll(ctx, n.cfg.Heartbeat/2, func() bool { return n.raft.CommitIndex() >= last })
	return committed && !n.isMember(id)
}

// serves returns nil if this node leads and the node from is a member. It returns ErrNotMember only
// after it has confirmed its leadership: a deposed leader may not know which nodes have joined
// since.
func (s *Store) serves(ctx context.Context, from string) error {
	if !s.isUp() {
		return ErrNotReady
	}
	if err := s.usable(); err != nil {
		return err
	}
	if !s.isLeading() {
		return ErrNotLeader
	}
	if s.isMember(from) {
		return nil
	}
	ctx, cancel := s.withDeadline(ctx)
	defer cancel()
	if _, err := s.indexes.Wait(ctx, s.deadlineOf(ctx)); err != nil {
		return fmt.Errorf("%w: %w", ErrNotReady, err)
	}
	if s.removalCommitted(ctx, from) && s.raft.State() == raft.Leader {
		return fmt.Errorf("%w: %s", ErrNotMember, from)
	}
	return ErrNotReady
}
