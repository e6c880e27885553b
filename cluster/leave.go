package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/neogan74/konsul/raftstore"
)

// Leave removes a member. Any node forwards it to the leader. A leader that is to leave transfers
// leadership first. The removed node is notified and stops serving; it cannot join again until its
// data directory is cleared.
//
// Errors: ErrUnknownMember; ErrLastVoter; ErrWouldLoseQuorum; ErrTransferFailed;
// raftstore.ErrNotReady if the history would be lost; and those of raftstore.Store.Apply.
func (m *Manager) Leave(ctx context.Context, id string) error {
	if id == "" {
		return &InvalidError{Field: "id", Why: "is empty"}
	}
	_, err := m.onLeader(ctx, methodLeave, idRequest{ID: id}, false, m.leader.leave)
	if !errors.Is(err, raftstore.ErrOutcomeUnknown) {
		return err
	}
	// The attempt may have succeeded; then the next one does not find the member.
	for tries := 0; tries < 3 && errors.Is(err, raftstore.ErrOutcomeUnknown); tries++ {
		_, err = m.onLeader(ctx, methodLeave, idRequest{ID: id}, false, m.leader.leave)
	}
	if err == nil || m.showsRemoval(id, err) {
		return nil
	}
	return raftstore.Unknown(err)
}

// showsRemoval reports whether the error of a request to remove the node id says that it is not a
// member.
func (m *Manager) showsRemoval(id string, err error) bool {
	return errors.Is(err, ErrUnknownMember) || (id == m.cfg.NodeID && errors.Is(err, raftstore.ErrRemoved))
}

// LeaveSelf removes this node before its process ends permanently. It returns ErrLastVoter for a
// single node, which keeps its data.
func (m *Manager) LeaveSelf(ctx context.Context) error {
	if m.store.Removed() || !m.store.HasState() {
		return nil
	}
	err := m.Leave(ctx, m.cfg.NodeID)
	if err != nil && !m.showsRemoval(m.cfg.NodeID, err) {
		return err
	}
	return m.markRemoved()
}

// leave is Manager.Leave on the leader.
func (l *leader) leave(ctx context.Context, req idRequest) (none, error) {
	l.changes.lock()
	defer l.changes.unlockAndWake()
	servers := l.store.Servers()
	server, _ := find(servers, req.ID, "")
	if server == nil {
		if err := l.confirmMembers(ctx); err != nil { // an earlier attempt may have left an uncommitted removal
			return none{}, err
		}
		return none{}, fmt.Errorf("%s: %w", req.ID, ErrUnknownMember)
	}
	if err := l.mayLoseVote(ctx, *server, servers); err != nil {
		return none{}, err
	}
	if err := l.remove(ctx, "leave", *server); err != nil {
		return none{}, err
	}
	l.log.Info("node removed", "node", server.ID, "address", server.Address)
	l.notifyRemoved(ctx, *server)
	return none{}, nil
}

// mayLoseVote returns nil if this leader may remove or demote a member now.
//
// A leader never takes its own vote away: if it stopped before the entry is replicated, it would
// have the newest log and could not campaign. It transfers leadership and returns ErrNotLeader, so
// that the caller repeats the request at the next leader.
func (l *leader) mayLoseVote(ctx context.Context, member raftstore.Server, servers []raftstore.Server) error {
	if err := l.checkQuorum(ctx, member, servers); err != nil {
		return err
	}
	if member.ID != l.cfg.NodeID {
		return nil
	}
	if _, err := l.handOver(ctx, ""); err != nil {
		return err
	}
	return fmt.Errorf("leadership was transferred: %w", raftstore.ErrNotLeader)
}

// remove removes a member from the configuration, and then deletes its record. If the second step
// fails, the reconciler repeats it. event is for the audit log.
func (l *leader) remove(ctx context.Context, event string, s raftstore.Server) error {
	if err := l.audit(event, s.ID, s.Address, l.store.RemoveServer(ctx, s.ID)); err != nil {
		return fmt.Errorf("removing node %s: %w", s.ID, err)
	}
	if err := l.members.dropRecord(ctx, s.ID); err != nil { // the caller must not take the removal as refused
		l.log.Debug("the record of a removed node stays for now", "node", s.ID, "error", err)
	}
	return nil
}

// notifyRemoved notifies a removed node. If that fails, the response to the node's next
// announcement reports the removal.
func (l *leader) notifyRemoved(ctx context.Context, s raftstore.Server) {
	ctx, cancel := context.WithTimeout(ctx, l.time.ask)
	defer cancel()
	if _, err := call[none](ctx, l.peers, s.ID, s.Address, methodRemoved, none{}); err != nil {
		l.log.Debug("removed node does not respond", "node", s.ID, "error", err)
	}
}

// checkQuorum returns an error if the cluster would have no majority without a member: no voter
// would remain, or too few of them are available. It also returns the error of checkHistory.
func (l *leader) checkQuorum(ctx context.Context, leaving raftstore.Server, servers []raftstore.Server) error {
	var rest []raftstore.Server
	for _, s := range servers {
		if s.Voter && s.ID != leaving.ID {
			rest = append(rest, s)
		}
	}
	if !leaving.Voter {
		return nil
	}
	if len(rest) == 0 {
		return ErrLastVoter
	}
	var remedies []string // one for each voter that is not available
	infos := l.poller.askServers(ctx, rest)
	needsDisk := l.needsDiskOf(ctx, leaving, infos)
	for i, info := range infos {
		id := rest[i].ID
		switch {
		case id != l.cfg.NodeID && (info == nil || info.Removed || info.Diverged):
			remedies = append(remedies, "start or remove "+id)
		case info != nil && info.Stalled:
			remedies = append(remedies, "repair the disk of "+id+", or remove that node")
		case info != nil && info.behind:
			remedies = append(remedies, "wait until "+id+" has caught up")
		case info != nil && info.DiskFull && needsDisk:
			remedies = append(remedies, "free disk space on "+id+", or remove it")
		}
	}
	available := len(rest) - len(remedies)
	if available <= len(rest)/2 {
		return fmt.Errorf("without the vote of node %s, %w: first %s",
			leaving.ID, ErrWouldLoseQuorum, strings.Join(remedies, "; "))
	}
	return l.checkHistory(ctx, leaving, infos)
}

// needsDiskOf reports whether the leaving voter has disk space while one of the rest has none.
// If it is down or full itself, its removal costs no space. So an operator can still replace the
// nodes of a cluster in which all disks are full.
func (l *leader) needsDiskOf(ctx context.Context, leaving raftstore.Server, rest []*nodeInfo) bool {
	if !slices.ContainsFunc(rest, func(i *nodeInfo) bool { return i != nil && i.DiskFull }) {
		return false
	}
	info := l.poller.askServers(ctx, []raftstore.Server{leaving})[0]
	return info != nil && !info.Removed && !info.Diverged && !info.DiskFull
}

// checkHistory returns ErrNotReady if a voter may have the only copy of older changes, so that a
// script which replaces all nodes does not lose them. rest has the responses of the other voters.
//
// One voter that has finished its copy is enough, however far its history reaches: nodes thin at
// different times, and it would not copy more.
func (l *leader) checkHistory(ctx context.Context, leaving raftstore.Server, rest []*nodeInfo) error {
	anyVoter := func(has func(*nodeInfo) bool) bool {
		return slices.ContainsFunc(rest, func(i *nodeInfo) bool {
			return i != nil && !i.Removed && !i.Diverged && has(i)
		})
	}
	if anyVoter(func(i *nodeInfo) bool { return !i.CopyUnfinished }) {
		return nil
	}
	refusal := fmt.Errorf("%w: no other voter has finished copying the history, and node %s may have the only copy",
		raftstore.ErrNotReady, leaving.ID)
	source := l.poller.askServers(ctx, []raftstore.Server{leaving})[0]
	switch {
	case source == nil && l.checkReplaced(ctx, leaving) == nil: // its disk is lost already
		return nil
	case source == nil:
		return fmt.Errorf("%w: start it, and try again when the others have the history; "+
			"if its disk is lost, first start a node with an empty data directory at %s", refusal, leaving.Address)
	case source.Removed || source.Diverged: // it serves no history
		return nil
	// A node that is still fetching may report the oldest index that it had before it installed a
	// snapshot.
	case anyVoter(func(i *nodeInfo) bool { return !i.HistoryFetching && i.QuietOldest <= source.QuietOldest }):
		return nil
	}
	return fmt.Errorf("%w: try again when `konsul cluster status` shows that they have it; "+
		"the copy needs free disk space", refusal)
}
