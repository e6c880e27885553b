package record

import (
	"strings"
)

// SharedNode is the id and the name of the node that stands for the whole cluster. Native
// registrations and those of remote callers belong to it, so they depend on no member. Apply
// creates its record on first use. No command changes or removes it.
const SharedNode = "konsul-cluster"

// The ids of the two checks of a node by which clients such as Fabio drop all of its instances.
const (
	SerfHealth      = "serfHealth"
	NodeMaintenance = "_node_maintenance"
)

// NodeExists is the id of a check that only sessions have. It passes while the node is registered.
const NodeExists = "konsul:node-exists"

// BuiltInCheck reports whether an id stands for the node itself. No client registers such a check
// with an agent.
func BuiltInCheck(id string) bool { return id == SerfHealth || id == NodeExists }

const sharedUUID = "6b6f6e73-756c-4000-8000-636c75737472"

// Shared returns the record of SharedNode, without indexes. It has no address: each of its
// instances has one of its own.
func Shared() *Node { return &Node{Id: SharedNode, Name: SharedNode, Uuid: sharedUUID} }

// NamesShared reports whether s is the name or the UUID of SharedNode.
func NamesShared(s string) bool {
	return strings.EqualFold(s, SharedNode) || strings.EqualFold(s, sharedUUID)
}

// IsAgent reports whether the node is a member or SharedNode. Such a node has the check serfHealth,
// and clients cannot change its record.
func (n *Node) IsAgent() bool { return n.GetMember() || n.GetId() == SharedNode }

// Registered reports whether the node has a stored record. Reads return a placeholder for an
// unknown id, because a new member has no record for a moment.
func (n *Node) Registered() bool { return n.CreateIndex != 0 }
