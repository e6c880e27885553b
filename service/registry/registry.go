// Package registry has the operations on instances, checks and sessions, and the queries that find
// them.
//
// This package is not meant for other modules: its API may change in any release.
package registry

import (
	"errors"
	"sync/atomic"
	"time"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/service/request"
)

// Registry has the operations on instances and checks. It names an instance by its service and an
// id, and a check by its instance or node and an id. A change is committed when its operation
// returns without an error.
type Registry struct {
	*Reader
	backend *request.Backend
	node    Node

	// registeredBy is the time until which requests wait for the record of this node.
	registeredBy time.Time
	// settled is set when this node has a record, or when registeredBy has passed.
	settled atomic.Bool
}

// NewRegistry returns the operations on the registry of a server. Requests wait for the record of
// this node until registrationWait has passed.
func NewRegistry(b *request.Backend, node Node, registrationWait time.Duration) *Registry {
	r := &Registry{backend: b, node: node, registeredBy: time.Now().Add(registrationWait)}
	r.Reader = NewReader(replica{r})
	return r
}

// AgentOf returns the id of the node that the caller's node-local requests refer to. That is this
// member for a caller on its machine. For all others it is record.SharedNode, so that any member
// can serve their next request.
func (r *Registry) AgentOf(c *request.Caller) string {
	if c.Origin().Remote() {
		return record.SharedNode
	}
	return r.backend.NodeID()
}

// MaxRegistrationBody bounds a registration in JSON, in bytes. JSON can be six times as large as
// its contents.
const MaxRegistrationBody = 6*command.MaxServiceBytes + 4096

// ListLimit returns how many elements the field of a registration with a name may have; 0 if the
// field has no limit of its own.
func ListLimit(field string) int {
	return map[string]int{
		"tags":      command.MaxTags,
		"meta":      command.MaxMeta,
		"addresses": command.MaxMeta,
		"checks":    command.MaxChecks,
	}[field]
}

// ErrNodeNotFound means that the node of a SessionBinding does not exist.
var ErrNodeNotFound = errors.New("node not found")
