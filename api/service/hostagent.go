package service

import (
	"context"
	"time"

	"github.com/neogan74/konsul/api/service/internal/request"
	"github.com/neogan74/konsul/internal/persistence/registry"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/raftstore"
)

// ForHost returns the operations of the host agent with a name. It has only the operations of
// Registry that read the catalog or have Local in their names, and MaintainNode.
func ForHost(cfg Config, name string, store request.HostStore) *Service {
	s := New(cfg, hostAsNode{name: name, store: store}, nil)
	s.Host = store
	return s
}

// hostAsNode has the methods of Node that the operations of ForHost use. Its state is always
// current, because the agent is the only writer.
type hostAsNode struct {
	Node  // nil
	name  string
	store request.HostStore
}

func (h hostAsNode) NodeID() string                            { return h.name }
func (h hostAsNode) Published() uint64                         { return h.store.State().Index() }
func (h hostAsNode) ReadIndex(context.Context) (uint64, error) { return h.Published(), nil }
func (h hostAsNode) Newest() (request.StateView, error)        { return hostView{state: h.store.State()}, nil }

func (h hostAsNode) View(context.Context, raftstore.ReadOptions) (request.StateView, raftstore.ReadInfo, error) {
	return hostView{state: h.store.State()}, raftstore.ReadInfo{}, nil
}

func (hostAsNode) Readable() error                    { return nil }
func (hostAsNode) ACL() (*acl.State, <-chan struct{}) { return nil, nil }
func (hostAsNode) Leader() (id, addr string, ok bool) { return "", "", false }
func (hostAsNode) Term() uint64                       { return 0 }
func (hostAsNode) LastContact() time.Duration         { return 0 }

// hostView is a view that has only a registry.
type hostView struct {
	request.View // nil
	state        *registry.State
}

func (v hostView) Index() uint64                                          { return v.state.Index() }
func (v hostView) State(context.Context, string) (*registry.State, error) { return v.state, nil }
func (hostView) Close()                                                   {}
