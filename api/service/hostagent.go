package service

import (
	"context"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/registry"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/raftstore"
)

// HostStore has the registry of one host, on its host agent.
type HostStore interface {
	// State returns the newest state.
	State() *registry.State
	// Apply applies a *command.Batch, which is durable on return, or a *command.CheckUpdate. secret
	// is that of the caller if it registers an instance, and otherwise nil.
	Apply(ctx context.Context, m proto.Message, secret *string) (*command.Result, error)
	// Identify returns the permissions for a secret, which may be empty. Unless current is set,
	// they may come from a cache.
	Identify(ctx context.Context, secret string, current bool) (*acl.Identity, error)
}

// ForHost returns the operations of the host agent with a name. It has only the operations of
// Registry that read the catalog or have Local in their names, and MaintainNode.
func ForHost(cfg Config, name string, store HostStore) *Service {
	s := New(cfg, hostAsNode{name: name, store: store}, nil)
	s.host = store
	return s
}

// identifyOnHost is identify on a host agent.
func (c *Caller) identifyOnHost(ctx context.Context, current bool) (err error) {
	who, err := c.s.host.Identify(ctx, c.origin.Secret(), current)
	if err == nil {
		c.who = who
	}
	return err
}

func (c *Caller) applyOnHost(ctx context.Context, m proto.Message) (*command.Result, error) {
	var secret *string
	if c.registers {
		secret = new(c.origin.Secret())
	}
	return c.s.host.Apply(ctx, m, secret)
}

// hostAsNode has the methods of Node that the operations of ForHost use. Its state is always
// current, because the agent is the only writer.
type hostAsNode struct {
	Node  // nil
	name  string
	store HostStore
}

func (h hostAsNode) NodeID() string                            { return h.name }
func (h hostAsNode) Published() uint64                         { return h.store.State().Index() }
func (h hostAsNode) ReadIndex(context.Context) (uint64, error) { return h.Published(), nil }
func (h hostAsNode) Newest() (StateView, error)                { return hostView{state: h.store.State()}, nil }

func (h hostAsNode) View(context.Context, raftstore.ReadOptions) (StateView, raftstore.ReadInfo, error) {
	return hostView{state: h.store.State()}, raftstore.ReadInfo{}, nil
}

func (hostAsNode) Readable() error                    { return nil }
func (hostAsNode) ACL() (*acl.State, <-chan struct{}) { return nil, nil }
func (hostAsNode) Leader() (id, addr string, ok bool) { return "", "", false }
func (hostAsNode) Term() uint64                       { return 0 }
func (hostAsNode) LastContact() time.Duration         { return 0 }

// hostView is a view that has only a registry.
type hostView struct {
	View  // nil
	state *registry.State
}

func (v hostView) Index() uint64                                          { return v.state.Index() }
func (v hostView) State(context.Context, string) (*registry.State, error) { return v.state, nil }
func (hostView) Close()                                                   {}
