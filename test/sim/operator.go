package sim

import (
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/fsm/fsmtest"
)

const (
	// maxJoins bounds the nodes that a run adds. Removed nodes keep running, and cost CPU time.
	maxJoins = 3
	// operatorTimeout is above the time that nodes allow for their own part of such a request.
	operatorTimeout = 70 * time.Second
	// heartbeatTimeout is the default of raft.heartbeat_timeout.
	heartbeatTimeout = time.Second
)

// role is a node's part in Raft's configuration.
type role int

const (
	outside role = iota
	nonvoter
	voter
)

// member is a node of the run. It need not be in Raft's configuration; see roles.isMember.
type member struct {
	Node
	settings Settings
	// disturbed is set while the node is killed, stopped or paused.
	disturbed bool
	// requested has the roles that the node may get at any later time: that of its own join, and
	// those of requests that were not refused. run.mu guards it.
	requested []*role
}

func (r *run) addMember() *member {
	s := Settings{
		ID:                fmt.Sprint("n", len(r.members)+1),
		Timeout:           pick(r.rand, 500*time.Millisecond, heartbeatTimeout, heartbeatTimeout, 2*time.Second),
		SnapshotInterval:  pick(r.rand, time.Second, 3*time.Second, 30*time.Second),
		SnapshotThreshold: pick[uint64](r.rand, 20, 200, 8192),
		TrailingLogs:      pick[uint64](r.rand, 1, 10, 100, 10240),
		MaxAppendEntries:  pick(r.rand, 4, 32, 512),
		NoWatermarkDelay:  r.rand.IntN(5) > 0,
		Limits:            r.Limits,
	}
	switch {
	case r.checksProgress: // its bound holds for the defaults
		s.Timeout, s.MaxAppendEntries = heartbeatTimeout, 512
	case r.Seed%4 == 0: // the clients can fill this queue, so that writes displace each other
		s.QueueDepth = 5
	}
	r.logf("new node %+v", s)
	m := &member{Node: r.world.NewNode(s, r.Nodes), settings: s, requested: []*role{new(voter)}}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.members = append(r.members, m)
	return m
}

// member returns the node with an id, or nil.
func (r *run) member(id string) *member {
	i := slices.IndexFunc(r.members, func(m *member) bool { return m.ID() == id })
	if i < 0 {
		return nil
	}
	return r.members[i]
}

// others returns all nodes but m, in random order.
func (r *run) others(m *member) []*member {
	return slices.DeleteFunc(shuffled(r.rand, r.members), func(other *member) bool { return other == m })
}

// roles has the current role of each node, followed by the roles that it may still get.
type roles map[*member][]role

// mayVote reports whether m is a voter or may become one.
func (rs roles) mayVote(m *member) bool { return slices.Contains(rs[m], voter) }

// votes reports whether m is a voter and certainly stays one.
func (rs roles) votes(m *member) bool { return slices.Min(rs[m]) == voter }

// isMember reports whether m is in the configuration and certainly stays there.
func (rs roles) isMember(m *member) bool { return slices.Min(rs[m]) > outside }

func (rs roles) count(match func(*member) bool) (n int) {
	for m := range rs {
		if match(m) {
			n++
		}
	}
	return n
}

// roles combines the newest configuration that a node has applied with the changes that may still
// follow it.
func (r *run) roles() roles {
	var newest Applied
	for _, e := range r.journal() {
		if e.Configuration && e.Index > newest.Index {
			newest = e
		}
	}
	configuration := fsmtest.Members(newest.Data)
	r.mu.Lock()
	defer r.mu.Unlock()
	rs := roles{}
	for _, m := range r.members {
		switch votes, found := configuration[m.ID()]; {
		case votes:
			rs[m] = []role{voter}
		case found:
			rs[m] = []role{nonvoter}
		default:
			rs[m] = []role{outside}
		}
		for _, requested := range m.requested {
			rs[m] = append(rs[m], *requested)
		}
	}
	return rs
}

// operate sends an operator's request to a node without waiting for the response. done, if not nil,
// gets the result.
func (r *run) operate(via *member, what string, req request, done func(*call)) {
	r.logf("%s (through %s)", what, via.ID())
	req.timeout = operatorTimeout
	r.wg.Go(func() {
		c := r.send(via, req)
		r.logf("%s: %s", what, c.result())
		if done != nil {
			done(c)
		}
	})
}

// requestRole sends a request that gives m a role.
func (r *run) requestRole(m *member, to role, what string, req request) {
	r.mu.Lock()
	previous := m.requested[0]
	m.requested = append(m.requested, &to)
	r.mu.Unlock()
	r.operate(r.anyMember(r.rand), what, req, func(c *call) {
		r.mu.Lock()
		defer r.mu.Unlock()
		switch {
		case c.refused():
			m.requested = slices.DeleteFunc(m.requested, func(p *role) bool { return p == &to })
		case c.status == http.StatusOK && len(m.requested) == 2 && m.requested[0] == previous:
			m.requested = m.requested[1:] // no other request overlaps this one
		}
	})
}

func (r *run) join(*member) {
	if len(r.members) < r.Nodes+maxJoins {
		r.addMember().Start()
	}
}

// canSpare reports whether two voters certainly remain without m. Konsul allows one, but then
// faults would only test a single node.
func (rs roles) canSpare(m *member) bool {
	return rs.count(func(other *member) bool { return other != m && rs.votes(other) }) >= 2
}

func (r *run) leave(m *member) {
	if rs := r.roles(); rs.isMember(m) && rs.canSpare(m) {
		r.requestRole(m, outside, "remove "+m.ID(), request{
			method: http.MethodDelete,
			target: "/cluster/leave/" + m.ID(),
		})
	}
}

// changeVote takes the vote from m if it is a voter, and otherwise gives it one.
func (r *run) changeVote(m *member) {
	rs := r.roles()
	to, what := voter, "give a vote to "
	if rs.votes(m) {
		to, what = nonvoter, "take the vote from "
	}
	if !rs.isMember(m) || (to == nonvoter && !rs.canSpare(m)) {
		return
	}
	api, raft := m.Addrs()
	join := wire.JoinRequest{NodeID: m.ID(), Address: raft, APIAddress: api, Voter: new(to == voter)}
	r.requestRole(m, to, what+m.ID(), post("/cluster/join", join))
}

func (r *run) transfer(m *member) {
	r.operate(r.anyMember(r.rand),
		"transfer leadership to "+m.ID(), post("/cluster/transfer", wire.TransferRequest{To: m.ID()}), nil)
}

func (r *run) snapshot(m *member) {
	r.operate(m, "take a snapshot on the leader", request{method: http.MethodPost, target: "/cluster/snapshot"}, nil)
}

func (r *run) dropHistory(m *member) {
	r.operate(m, "drop the history", post("/admin/compact", wire.CompactRequest{DropHistory: true}), nil)
}

func (r *run) dropPrefix(m *member) {
	prefix := pick(r.rand, "a/", "a/1", "b/", "locks/", configPrefix, "cfg/1", busyKey, busyFolder,
		quietFolder+settingName+"0")
	r.operate(m, "drop the history of "+prefix,
		post("/admin/compact", wire.CompactRequest{DropHistory: true, Prefix: prefix}), nil)
}

// backupOrRestore takes a backup, or restores one of the earlier backups.
func (r *run) backupOrRestore(m *member) {
	r.mu.Lock()
	backups := r.backups
	r.mu.Unlock()
	if len(backups) == 0 || r.rand.IntN(2) == 0 {
		r.backup(m)
		return
	}
	backup := pick(r.rand, backups...)
	req := request{method: http.MethodPut, target: "/snapshot", body: backup.body}
	r.operate(m, fmt.Sprint("restore the backup of index ", backup.index), req, func(c *call) {
		r.history.addWrite(&write{identity: restoreIdentity(backup.index), attempts: []*call{c}})
		r.noteRestore(c)
	})
}

func (r *run) backup(m *member) {
	backup := &read{backup: true, stale: r.rand.IntN(3) == 0}
	r.operate(m, "take a backup", backup.request(), func(c *call) {
		backup.call = c
		r.history.addRead(backup)
		if c.status == http.StatusOK {
			r.mu.Lock()
			defer r.mu.Unlock()
			r.backups = append(r.backups, backup)
		}
	})
}
