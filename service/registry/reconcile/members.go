package reconcile

import (
	"slices"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/service/registry/internal/contact"
)

// members is the leader's reconciler that records which members are unreachable, and which nodes
// are no longer members.
type members struct {
	log   hclog.Logger
	node  Node
	watch *contact.Watch
	// all has every member, present the members that are not absent, and responded the members that
	// have responded to this leader.
	all, present, responded []string
}

func newMembers(r *Runner) *members {
	m := &members{log: r.log, node: r.node, watch: contact.NewWatch(r.node, r.lostAfter)}
	m.due()
	return m
}

func (m *members) reconciler() reconciler {
	return reconciler{name: "recording lost members", plan: m.plan, due: m.due}
}

// due reports whether the set of members, or of responding members, has changed.
func (m *members) due() bool {
	all, present := m.watch.Members()
	responded := slices.DeleteFunc(slices.Clone(present), func(id string) bool {
		_, contacted := m.node.PeerContact(id)
		return !contacted && id != m.node.NodeID()
	})
	if slices.Equal(all, m.all) && slices.Equal(present, m.present) && slices.Equal(responded, m.responded) {
		return false
	}
	m.all, m.present, m.responded = all, present, responded
	return true
}

// lost reports whether a member is lost. A new leader has had no contact with a lost member yet, so
// that member stays lost until it responds.
func (m *members) lost(n *record.Node) bool {
	if !slices.Contains(m.present, n.Id) {
		return true
	}
	return n.Lost && !slices.Contains(m.responded, n.Id)
}

func (m *members) plan(v view) (todo []proto.Message, next trigger, err error) {
	next.changes = []fsm.Filter{{Nodes: true}}
	if len(m.all) == 0 {
		return nil, next, nil // not known yet
	}
	for _, id := range m.all {
		if v.registered(id) == nil && !slices.Contains(m.present, id) { // it was lost before it could register itself
			todo = append(todo, setNode(nil, &record.Node{
				Id:     id,
				Name:   id,
				Uuid:   uuidOf(id),
				Member: true,
				Lost:   true,
			}))
		}
	}
	for n := range v.Members() {
		member := slices.Contains(m.all, n.Id)
		if n.Member {
			want := proto.CloneOf(n)
			want.Member = member
			want.Lost = m.lost(n)
			if !proto.Equal(n, want) {
				m.log.Info("recording a changed node",
					"node", n.Id, "name", n.Name, "member", want.Member, "lost", want.Lost)
				todo = append(todo, setNode(n, want))
			}
			continue
		}
		if member { // it was added again, and updates its record itself
			continue
		}
		// The record of a removed member stays until no instance or check belongs to it.
		if v.InUse(n.Id) {
			next.changes = []fsm.Filter{{Nodes: true}, {Services: true}, {NodeChecks: true}}
			continue
		}
		expect := &command.Expect{Node: n.Id, ModifyIndex: n.ModifyIndex}
		todo = append(todo, unlessChanged(expect, &command.Part{NodeDelete: &command.NodeDelete{Id: n.Id}}))
	}
	return todo, next, nil
}
