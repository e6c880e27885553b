package fsm

import (
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/logformat"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/security/acl"
)

// Cluster time stops in an outage, and a restore shifts deadlines. Neither may extend the life of a
// token. A node that gets a new token measures its life on the monotonic clock. A node that gets an
// old one, from its disk, a snapshot or a backup, needs the wall clock to know what is left.

const (
	// wallSkew is how far a node's wall clock may be ahead without ending an old token early.
	wallSkew = 3 * time.Second
	// newTokenAge is the age up to which a token that arrives in the log counts as new. So a
	// running node tolerates this much skew.
	newTokenAge = time.Minute
)

// limitToken makes a token expire after at most ttl nanoseconds. The caller writes the record.
func limitToken(tx *entryTx, stored []byte, t *record.AclToken, ttl int64) error {
	deadline, err := tx.deadline(ttl)
	if err != nil {
		return err
	}
	if t.Deadline != 0 {
		tx.DropDue(t.Deadline, stored)
		deadline = min(deadline, t.Deadline)
	}
	t.Deadline = deadline
	tx.SetDue(deadline, stored)
	format, err := readFormat(tx)
	if err != nil || format < logformat.V7 || tx.stamp.Wall == 0 {
		return err
	}
	wall := tx.stamp.Wall + ttl/int64(time.Microsecond)
	if t.WallDeadline == 0 || wall < t.WallDeadline {
		t.WallDeadline = wall
	}
	return nil
}

// limitTokens applies LIMIT_TOKENS. A tick then removes the expired ones, so no session ends.
func limitTokens(tx *entryTx, limits []*command.TokenLimit) (*command.Result, error) {
	for _, l := range limits {
		stored, t := keys.ACLTokenKey(l.Id), new(record.AclToken)
		if _, err := tx.read(stored, t); err != nil {
			return nil, err
		}
		if t.Deadline == 0 {
			continue
		}
		// A deadline must be after the state's time; see applyTick.
		if err := limitToken(tx, stored, t, max(l.Ttl, 1)); err != nil {
			return nil, err
		}
		if err := setRecord(tx, stored, t); err != nil {
			return nil, err
		}
	}
	return resultOf(tx, command.Result_OK), nil
}

// TokenLimits returns what the leader has to propose, so that all nodes and later backups have
// its view: the tokens that have expired here well before their deadline in cluster time, and those
// that lack a deadline on the wall clock.
func (f *FSM) TokenLimits() (limits []*command.TokenLimit) {
	if f.Format() < logformat.V7 {
		return nil
	}
	stamp, seen := f.Clock()
	now := stamp + int64(max(time.Since(seen), 0))
	epoch := epochOf(stamp, seen)
	f.acl.overdue.observe(epoch)
	for _, t := range f.acl.overdue.candidates(f.StaleACL(), epoch, now) {
		endsSoon := t.Expires-now < int64(time.Second) // or never, if Expires is 0
		if endsSoon {
			continue
		}
		left := min(confirmedLeft(t, now), command.MaxTTL)
		needsWallDeadline := t.WallDeadline.IsZero() && left >= command.MinTTL // no TTL is shorter
		if left == 0 || needsWallDeadline {
			limits = append(limits, &command.TokenLimit{Id: t.ID, Ttl: int64(left)})
		}
	}
	return limits
}

// overdueTokens finds the tokens that TokenLimits must examine, without visiting all of them in
// each call. Such a token lacks a deadline on the wall clock, or has a *lead*: its local deadline
// is before its deadline in cluster time. A lead grows only as much as the epoch does.
type overdueTokens struct {
	mu   sync.Mutex
	ids  map[string]struct{}
	seen acl.Revision
	// earliest is the earliest epoch since all tokens were visited.
	earliest time.Time
}

// maxLead bounds both the lead of a token that is no candidate, and its growth until the next visit
// of all tokens. TokenLimits ignores a lead below the sum.
const maxLead = time.Second / 2

func (o *overdueTokens) observe(epoch time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if epoch.Before(o.earliest) {
		o.earliest = epoch
	}
}

// candidates visits the earlier candidates and the tokens that have changed. After an outage it
// visits all tokens.
func (o *overdueTokens) candidates(s *acl.State, epoch time.Time, now int64) (found []*acl.Token) {
	o.mu.Lock()
	defer o.mu.Unlock()
	ids := map[string]struct{}{}
	visit := func(t *acl.Token) {
		if t == nil || t.Expires == 0 {
			return
		}
		_, has := ids[t.ID]
		if lead := time.Duration(t.Expires-now) - t.Left(now); !has && (t.WallDeadline.IsZero() || lead >= maxLead) {
			ids[t.ID], found = struct{}{}, append(found, t)
		}
	}
	if changed, known := s.ChangedSince(o.seen); known && epoch.Sub(o.earliest) < maxLead {
		for id := range o.ids {
			visit(s.Token(id))
		}
		for id := range changed {
			visit(s.Token(id))
		}
	} else {
		o.earliest = epoch
		for t := range s.Tokens() {
			visit(t)
		}
	}
	o.ids, o.seen = ids, s.Revision()
	return found
}

// confirmedLeft is t.Left, unless the present wall clock gives the token longer. The clock may have
// been ahead when this node set the local deadline, and a limit in the log cannot be undone.
func confirmedLeft(t *acl.Token, now int64) time.Duration {
	wall := t.LocalDeadline.Wall()
	if !t.WallDeadline.IsZero() {
		wall = t.WallDeadline.Add(wallSkew)
	}
	if wall.IsZero() { // the wall clock had no part in the local deadline
		return t.Left(now)
	}
	return max(t.Left(now), min(time.Until(wall), time.Duration(t.Expires-now)))
}

// LimitTokensByLog gives the tokens from format 6 that the engine had at the start a deadline on
// the wall clock, from the stamp of the last entry before the start. read is raft.LogStore.GetLog.
func (f *FSM) LimitTokensByLog(read func(uint64, *raft.Log) error) {
	var stamp command.Stamp
	var l raft.Log
	for index := f.startIndex; index > 0 && stamp.Cluster == 0 && read(index, &l) == nil; index-- {
		stamp = stampOf(&l)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	for t := range f.acl.state.Tokens() {
		if t.Expires != 0 && t.CreateIndex <= f.startIndex && f.RestoreIndex() <= l.Index {
			limitByWall(t, stamp)
		}
	}
}

// stampOf returns the stamp of an entry, or zero if it has none.
func stampOf(l *raft.Log) command.Stamp {
	stamp, err := command.DecodeStamp(l.Extensions)
	if err != nil || l.Type != raft.LogCommand {
		return command.Stamp{}
	}
	return stamp
}

// limitIfOld is limitByWall for a token that one of the entries has created, unless it is new.
func (a *aclState) limitIfOld(t *acl.Token, logs []*raft.Log) {
	i := slices.IndexFunc(logs, func(l *raft.Log) bool { return l.Index == t.CreateIndex })
	if i < 0 {
		return
	}
	stamp := stampOf(logs[i])
	if created := record.WallTime(stamp.Wall); created.Before(a.started) || time.Since(created) > newTokenAge {
		limitByWall(t, stamp)
	}
}

// limitByWall ends a token on this node at its deadline on the wall clock. The clock is read only
// now, so a later jump has no effect. For a token from format 6 the deadline follows from at, which
// has both times of one moment in its life, or is zero.
func limitByWall(t *acl.Token, at command.Stamp) {
	deadline := t.WallDeadline
	if deadline.IsZero() && at.Wall > 0 && at.Cluster > 0 {
		deadline = record.WallTime(at.Wall).Add(time.Duration(t.Expires - at.Cluster))
	}
	if !deadline.IsZero() {
		t.LocalDeadline.LimitByWall(deadline.Add(wallSkew))
	}
}
