package checks

import (
	"context"
	"hash/fnv"
	"net"
	"slices"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/registry"
	"github.com/neogan74/konsul/raftstore"
)

// members has the folded ids of the living members. All members derive it from the replicated
// state, so they agree on who runs a check without a message.
type members []string

// living returns the members that are not lost. self counts until it has a record.
func living(state *registry.State, self string) (m members) {
	for n := range state.Members() {
		if n.Member && !n.Lost {
			m = append(m, keys.Fold(n.Id))
		}
	}
	if !state.Node(self).Registered() {
		m = append(m, keys.Fold(self))
	}
	slices.Sort(m)
	return m
}

// runner returns the member that runs a check of o that is registered on node. That is node itself
// if it is a living member, and otherwise the member with the highest score. So a change of the
// members moves only the checks of the member that comes or goes (rendezvous hashing).
func (m members) runner(o owner, node string) (id string) {
	node = keys.Fold(node)
	if slices.Contains(m, node) {
		return node
	}
	var highest uint64
	for _, member := range m {
		if s := score(member, o); s >= highest {
			id, highest = member, s
		}
	}
	return id
}

// score is the same in every process and version.
func score(member string, o owner) uint64 {
	h := fnv.New64a()
	_, _ = h.Write([]byte(member + "/" + o.node + "/" + o.service + "/" + o.instance))
	// FNV alone spreads similar ids unevenly. This is the finalizer of SplitMix64.
	x := h.Sum64()
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

// unreachable returns the result of a check that only the node of its registration can run, because
// the target is on that machine's loopback interface. An instance that sends heartbeats is alive
// and keeps its status.
func (t *task) unreachable() (res result, ok bool) {
	node := t.registration.node
	if keys.SameName(node, t.r.host.NodeID()) || !t.check.OnLoopback() || t.r.host.SameMachine(node) {
		return result{}, false
	}
	res.output = notChecked + "only node " + node + " can run this check, and the leader does not reach it"
	if !t.registration.hasTTL {
		res.status = record.Status_CRITICAL
	}
	return res, true
}

// replica is the Host of a member.
type replica struct{ Node }

func (r replica) Report(ctx context.Context, u *command.CheckUpdate) (*command.Result, error) {
	return r.Apply(ctx, raftstore.Own("health check", u))
}

// Connected reports whether this node has a leader. A node that is cut off from the cluster may
// also be cut off from healthy targets, and cannot know that its checks have moved.
func (r replica) Connected() bool {
	_, _, ok := r.Leader()
	return ok
}

// SameMachine reports whether a node has the same loopback interface as this one, judging by
// their addresses.
func (r replica) SameMachine(node string) bool {
	var mine, other string
	for _, s := range r.Servers() {
		host, _, _ := net.SplitHostPort(s.Address)
		switch keys.Fold(s.ID) {
		case keys.Fold(r.NodeID()):
			mine = host
		case keys.Fold(node):
			other = host
		}
	}
	return mine == other || record.Loopback(mine)
}
