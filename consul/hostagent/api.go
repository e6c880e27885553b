package hostagent

import (
	"context"
	"time"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/native"
	"github.com/neogan74/konsul/consul/catalog"
	"github.com/neogan74/konsul/consul/forward"
	v1 "github.com/neogan74/konsul/consul/v1"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/service/registry"
	"github.com/neogan74/konsul/service/request"
)

// newAPI returns a server that serves /v1/agent from the store, and forwards all other requests.
func (a *Agent) newAPI(cfg Config) *api.Server {
	now := func() int64 { return time.Now().UnixNano() } //nolint:forbidigo // a date: a host has no cluster time
	gate := request.NewGate(request.Config{Logger: a.log}, authority{a}, now)
	ops := catalog.NewAgent(hostRecords{a}, gate.Config().Logger)
	self := process{gate, a, ops}

	own := v1.HostFrontend(self, registry.NewReader(hostRecords{a}), ops, v1.Config{
		Version:  cfg.Version,
		Revision: cfg.Revision,
		Gatherer: cfg.Metrics,
	})
	root := native.EmptyFrontend()
	others := forward.Route(forward.Config{
		Client:       a.servers,
		HostID:       a.store.node.Uuid,
		DefaultToken: a.tokens.byDefault.Load,
		OnWatch:      noteWatch,
	})
	own.Fallback, root.Fallback = &others, &others

	cfg.API.MaxMemory = requestMemory
	cfg.API.Registerer = cfg.Metrics
	return api.New(cfg.API, self, root, own)
}

// process is the agent as requests see it. It implements api.Service and v1.Host.
type process struct {
	*request.Gate
	agent *Agent
	ops   *catalog.Agent
}

func (p process) NodeID() string { return p.agent.store.node.Id }

// ClusterID is empty, because the agent's indexes are its own. A server checks the cluster of a
// forwarded request.
func (process) ClusterID() string { return "" }

func (p process) Datacenter() string { return *p.agent.store.file.datacenter.Load() }

func (p process) Index() uint64 { return p.agent.State().Index() }

func (p process) Reload(ctx context.Context, c *request.Caller) ([]string, error) {
	if err := p.admitControl(ctx, c); err != nil {
		return nil, err
	}
	problems, err := p.agent.Reload(ctx)
	if err != nil {
		return nil, v1.ReloadError(err.Error())
	}
	return problems, nil
}

func (p process) Leave(ctx context.Context, c *request.Caller) error {
	if err := p.admitControl(ctx, c); err != nil {
		return err
	}
	return p.agent.Leave()
}

// admitControl authorizes and admits a request that controls the agent itself.
func (p process) admitControl(ctx context.Context, c *request.Caller) error {
	if err := p.agent.confirmToken(ctx, c); err != nil {
		return err
	}
	if err := p.ops.RequireAgent(ctx, c, acl.Write); err != nil {
		return err
	}
	return c.Ticket().Admit()
}
