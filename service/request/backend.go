// Package request has the steps that all operations share: it authorizes a caller, proposes its
// commands, opens its views, supervises its waits, and writes its line of the audit log. A step
// that uses the log or the engine takes a [Backend]. The others need only the [Gate] of their
// caller.
//
// Frontends must not import this package, but they hold a [Caller] and a Backend, and can call
// their methods. So each step that needs trust is a function: a frontend cannot propose a command,
// change the required permission, or read without a filter. See service/DESIGN.md.
//
// This package is not meant for other modules: its API may change in any release.
package request

import (
	"github.com/neogan74/konsul/internal/clock/mono"
	"github.com/neogan74/konsul/internal/security/acl"
)

// Backend is the Gate of a node, with its log and its replica. It is safe for concurrent use.
type Backend struct {
	*Gate
	node    Node
	cluster Cluster
	// confirmed is when this node last had all acknowledged writes for certain.
	confirmed  mono.Instant
	signInKeys acl.LocalKeys
}

// NewBackend returns the backend of a node. It starts no goroutine.
func NewBackend(cfg Config, node Node, cl Cluster) *Backend {
	b := &Backend{node: node, cluster: cl}
	b.Gate = NewGate(cfg, replicatedTokens{b}, node.ClusterTime)
	return b
}

// NodeID returns the id of this node.
func (b *Backend) NodeID() string { return b.node.NodeID() }

// ClusterID returns the id of the cluster to which this node's indexes belong. It is empty on a
// node that is in no cluster yet.
func (b *Backend) ClusterID() string { return b.node.ClusterID() }
