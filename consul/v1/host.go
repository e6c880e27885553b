package v1

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/consul/catalog"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/service/permission"
	"github.com/neogan74/konsul/service/registry"
)

// Host has the methods of a host agent that HostFrontend uses.
type Host interface {
	// Datacenter returns the name of the servers' datacenter. It replaces that in Config.
	Datacenter() string
	// Index returns the newest index of the host's records.
	Index() uint64
	// Pause holds a blocking query for d at most.
	Pause(ctx context.Context, c *service.Caller, d time.Duration) error
	// Reload reads the agent's files again, and returns the problems of definitions that did not
	// prevent that. It needs write access to the agent. Error: ReloadError.
	Reload(ctx context.Context, c *service.Caller) (problems []string, err error)
	// Leave takes the host out of the registry, and stops the agent. It needs write access to it.
	Leave(ctx context.Context, c *service.Caller) error
}

// ReloadError means that a host agent cannot use its files. Its text is for the client.
type ReloadError string

func (e ReloadError) Error() string { return string(e) }

// HostFrontend returns the part of the API that a host agent serves itself. reader and agent work
// on the records of its host.
func HostFrontend(host Host, reader *registry.Reader, agent *catalog.Agent, cfg Config) api.Frontend {
	h := hostNode{host}
	f := newFrontend(h, reader, agent, cfg)
	f.datacenter = func() string { return host.Datacenter() }
	f.addForAgent("/agent/self", (*call).hostSelf)
	f.add(http.MethodPut, "/agent/leave", permission.OnEach(acl.Write, acl.Agents), h.serveLeave)
	f.add(http.MethodPut, "/agent/reload", permission.OnEach(acl.Write, acl.Agents), h.serveReload)
	f.addAgent()
	return f.describe()
}

// hostNode implements node. The records of a host depend on no leader, and always have its node.
type hostNode struct{ Host }

func (hostNode) Leader() service.Leader { return service.Leader{} }

func (hostNode) AwaitOwnNode(context.Context) {}

func (h hostNode) Reached(_ context.Context, index uint64) (bool, error) {
	return index <= h.Index(), nil
}

// serveReload is PUT /v1/agent/reload. Consul's response is empty, and its clients ignore a body.
func (h hostNode) serveReload(c *call) error {
	problems, err := h.Reload(c.Context(), c.Caller())
	if _, ok := errors.AsType[ReloadError](err); ok {
		return refuse500("%v", err)
	}
	if err != nil {
		return err
	}
	return c.reply(object{"Problems": append([]string{}, problems...)})
}

// hostSelf is GET /v1/agent/self on a host agent.
func (c *call) hostSelf() error {
	v, err := c.catalog()
	if err != nil {
		return err
	}
	defer v.Close()
	self := v.Node(c.agent())
	return c.reply(c.frontend.describeAgent(self, self, nil, object{"consul": object{"server": "false"}}))
}

// serveLeave is PUT /v1/agent/leave on a host agent.
func (h hostNode) serveLeave(c *call) error {
	return c.done(h.Leave(c.Context(), c.Caller()))
}
