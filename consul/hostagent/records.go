package hostagent

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/neogan74/konsul/consul/catalog"
	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
	registrystate "github.com/neogan74/konsul/internal/registry"
	"github.com/neogan74/konsul/service/registry"
	"github.com/neogan74/konsul/service/request"
)

// hostRecords gives requests the records of the host, as a registry.Source and a catalog.Store. The
// agent is their only writer, so its newest state serves every kind of read, and edits cannot
// conflict.
type hostRecords struct{ agent *Agent }

func (h hostRecords) NodeID() string { return h.agent.store.node.Id }

func (h hostRecords) AgentOf(*request.Caller) string { return h.NodeID() }

func (h hostRecords) Newest(context.Context) (*registrystate.State, error) {
	return h.agent.State(), nil
}

func (h hostRecords) OpenNewest(_ context.Context, reader request.Principal) (*registry.View, error) {
	return registry.ViewOfState(h.agent.State(), reader), nil
}

func (h hostRecords) Linearizable(_ context.Context, c *request.Caller) (*registrystate.State, error) {
	return h.read(c, false), nil
}

func (h hostRecords) Open(
	_ context.Context, c *request.Caller, q registry.Query, _ []fsm.Filter,
) (*registry.View, error) {
	return registry.ViewOfState(h.read(c, q.Stale), c), nil
}

// read returns the newest state, and sets the caller's position.
func (h hostRecords) read(c *request.Caller, stale bool) *registrystate.State {
	c.Ticket().ReleaseWorker()
	state := h.agent.State()
	request.SetPosition(c, request.Position{Index: state.Index(), Stale: stale})
	return state
}

func (hostRecords) Wait(
	ctx context.Context, c *request.Caller, limit time.Duration, await func(context.Context) error,
) error {
	if _, err := request.Block(ctx, c, limit, await); err != nil {
		return err
	}
	return request.Recheck(c)
}

func (h hostRecords) Edit(ctx context.Context, c *request.Caller, fn catalog.EditFunc) error {
	if err := h.agent.confirmToken(ctx, c); err != nil {
		return err
	}
	if err := catalog.MayEdit(c); err != nil {
		return err
	}
	// A program on the host can reach every target itself, so its checks need no confinement.
	if c.Origin().Remote() {
		fn = catalog.Confined(c, fn)
	}
	changes := func(state *registrystate.State) (registrystate.Changes, error) {
		return checkedChanges(c, state, catalog.Attributed(c, fn))
	}
	return h.write(c, func() error { return h.agent.Update(ctx, c.Tenant(), c.Origin().Secret(), changes) })
}

func (h hostRecords) Report(ctx context.Context, c *request.Caller, u *command.CheckUpdate) error {
	return h.write(c, func() error { return h.agent.Report(ctx, u) })
}

// write admits a request, runs save and sets the caller's position.
func (h hostRecords) write(c *request.Caller, save func() error) error {
	if err := c.Ticket().Admit(); err != nil {
		return err
	}
	err := save()
	request.SetPosition(c, request.Position{Index: h.agent.State().Index()})
	return err
}

// checkedChanges runs fn and returns its changes. It refuses the changes that a server would
// refuse, because the agent could never copy them to the servers.
func checkedChanges(c *request.Caller, state *registrystate.State, fn catalog.EditFunc) (registrystate.Changes, error) {
	e, err := catalog.RunEdit(c, state, fn)
	if err != nil {
		return registrystate.Changes{}, err
	}
	b := registry.BatchOf(e.Changes())
	if err := cmp.Or(request.AuthorizeCommand(c, b), validateBatch(b)); err != nil {
		return registrystate.Changes{}, err
	}
	e.MakeCheckIDsUnique()
	return e.Changes(), nil
}

// validateBatch validates a batch after it has removed the script checks from it. No request can
// define one, so they come from the stored instance.
func validateBatch(b *command.Batch) error {
	if len(b.Parts) == 0 {
		return nil
	}
	for _, p := range b.Parts {
		if s := p.ServiceSet; s != nil {
			s.Checks = slices.DeleteFunc(s.Checks, func(c *record.Check) bool { return c.Kind == record.Check_SCRIPT })
		}
		if err := catalog.RefuseBuiltInCheck(p.CheckSet.GetCheck().GetId()); err != nil {
			return err
		}
	}
	return command.Validate(command.Type_TYPE_BATCH, b)
}
