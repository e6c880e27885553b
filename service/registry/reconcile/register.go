package reconcile

import (
	"cmp"
	"crypto/sha256"
	"net"
	"slices"
	"strings"
	"uuid"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// register keeps the record of this node up to date. The state may lag: then the proposal does not
// apply, and register runs again when the missing change arrives.
func (r *Runner) register(v view) ([]proto.Message, trigger, error) {
	if !slices.Contains(r.members(), r.node.NodeID()) { // a node that was removed must not register itself again
		return nil, retry, nil
	}
	have := v.registered(r.node.NodeID())
	want := r.self(v, have)
	next := trigger{changes: []fsm.Filter{{Nodes: true}}}
	if have != nil && proto.Equal(have, want) {
		return nil, next, nil
	}
	return []proto.Message{setNode(have, want)}, next, nil
}

// members returns the ids of the cluster's members.
func (r *Runner) members() (ids []string) {
	for _, s := range r.node.Servers() {
		ids = append(ids, s.ID)
	}
	return ids
}

// self returns the record that this node should have. have is the one that it has, or nil.
func (r *Runner) self(v view, have *record.Node) *record.Node {
	id := r.node.NodeID()
	host, _, _ := net.SplitHostPort(r.node.Addr())
	want := &record.Node{Id: id, Name: r.cfg.Name, Address: cmp.Or(host, "127.0.0.1"), Uuid: uuidOf(id), Member: true}
	if record.NamesShared(want.Name) || taken(v, have, id, want.Name) {
		want.Name = withSuffix(want.Name, "-"+id)
	}
	want.Meta = record.PairsOf(r.cfg.Meta)
	want.CreateIndex, want.ModifyIndex = have.GetCreateIndex(), have.GetModifyIndex()
	want.Lost = have.GetMember() && have.Lost // only the leader sets Lost
	want.LostTime = have.GetLostTime()
	return want
}

// withSuffix appends suffix to name. It shortens name so that the result has at most
// keys.MaxNameLen bytes. Of a suffix that is too long by itself, it keeps the end.
func withSuffix(name, suffix string) string {
	free := keys.MaxNameLen - len(suffix)
	if free < 0 {
		return suffix[len(suffix)-keys.MaxNameLen:]
	}
	name = name[:min(len(name), free)]
	return strings.ToValidUTF8(name, "") + suffix // the cut may have split a character
}

// taken reports whether another node has the name. If two nodes took it at the same time, the first
// one keeps it.
func taken(v view, have *record.Node, id, name string) bool {
	hasName := have != nil && have.Name == name
	for other := range v.NodesNamed(name) {
		if keys.SameName(other.Id, id) {
			continue
		}
		if !hasName || other.CreateIndex < have.CreateIndex {
			return true
		}
	}
	return false
}

// uuidOf returns a node's id if that is a UUID in the usual form of 36 characters. Otherwise it
// derives a UUID from the id.
func uuidOf(id string) string {
	if parsed, err := uuid.Parse(id); err == nil && len(id) == 36 {
		return parsed.String()
	}
	sum := sha256.Sum256([]byte("konsul node " + id))
	return uuid.UUID(sum[:16]).String()
}
