package registry

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/fair"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/registry"
	"github.com/neogan74/konsul/service/request"
)

// Agent has the methods of a host agent that Registry uses.
type Agent interface {
	request.Agent
	// Update calls edit with the newest state and saves its changes, which are durable on return.
	// No other change happens in between. by is the owner of the request, and secret its token.
	Update(ctx context.Context, by fair.Owner, secret string, edit func(*registry.State) (registry.Changes, error)) error
	// Report stores the result of a check and renews its TTL. Error: apierror.ErrCheckNotFound.
	Report(ctx context.Context, u *command.CheckUpdate) error
	// Reload reads the agent's files again, and returns the problems of definitions that did not
	// prevent that.
	Reload(ctx context.Context) (problems []string, err error)
	// Leave takes the host out of the registry, and makes the agent stop even after an error.
	Leave() error
}

// IdentityAge is how long an Agent uses the rules of a token for new reads.
const IdentityAge = request.IdentityAge

// agentStore has the records of one host. The agent is their only writer, so its newest state
// serves every kind of read, and edits cannot conflict.
type agentStore struct{ agent Agent }

func (s agentStore) agentOf(*request.Caller) string { return s.agent.NodeID() }

func (s agentStore) open(ctx context.Context, c *request.Caller, q Query, _ []fsm.Filter) (*View, error) {
	c.Ticket().EndTurn()
	v, err := s.openNewest(ctx, c, q.namesOnly)
	if err != nil {
		return nil, err
	}
	request.SetPosition(c, request.Position{Index: v.index, Stale: q.Stale})
	return v, nil
}

func (s agentStore) openNewest(_ context.Context, reader request.Principal, namesOnly bool) (*View, error) {
	state := s.agent.State()
	q := Query{namesOnly: namesOnly}
	return &View{state: state, index: state.Index(), reader: reader, level: q.level()}, nil
}

func (agentStore) wait(ctx context.Context, c *request.Caller, limit time.Duration, await func(context.Context) error) error {
	if _, err := request.Block(ctx, c, limit, await); err != nil {
		return err
	}
	return request.Recheck(c)
}

func (s agentStore) edit(ctx context.Context, c *request.Caller, fn editFunc) error {
	// On a server the log refuses the write of a token that has changed. An agent has no log, so it
	// bypasses its cache of tokens instead.
	secret := c.Origin().Secret()
	who, err := s.agent.Identify(ctx, secret, 0)
	if err != nil {
		return err
	}
	if err := cmp.Or(request.ReplaceIdentity(c, who), mayEdit(c)); err != nil {
		return err
	}
	// A program on the host can reach every target itself, so its checks need no confinement.
	if c.Origin().Remote() {
		fn = confined(c, fn)
	}
	return s.write(c, func() error {
		return s.agent.Update(ctx, c.Owner(), secret, func(state *registry.State) (registry.Changes, error) {
			return editOnAgent(c, state, attributed(c, fn))
		})
	})
}

func (s agentStore) report(ctx context.Context, c *request.Caller, u *command.CheckUpdate) error {
	return s.write(c, func() error { return s.agent.Report(ctx, u) })
}

// write admits a request, runs save and sets the caller's position.
func (s agentStore) write(c *request.Caller, save func() error) error {
	if err := c.Ticket().Admit(); err != nil {
		return err
	}
	err := save()
	request.SetPosition(c, request.Position{Index: s.agent.State().Index()})
	return err
}

// editOnAgent runs fn and returns its changes. It refuses the changes that a server would refuse,
// because the agent could never copy them to the registry.
func editOnAgent(c *request.Caller, state *registry.State, fn editFunc) (registry.Changes, error) {
	e := registry.NewEdit(state, permissionsOf{c})
	if err := fn(e); err != nil {
		return registry.Changes{}, editError(c, err)
	}
	b := batchOf(e.Changes())
	if err := cmp.Or(request.AuthorizeBatch(c, b), validateOnAgent(b)); err != nil {
		return registry.Changes{}, err
	}
	e.MakeCheckIDsUnique()
	return e.Changes(), nil
}

// validateOnAgent validates a batch after it has removed the script checks from it. No request can
// define one, so they come from the stored instance.
func validateOnAgent(b *command.Batch) error {
	if len(b.Parts) == 0 {
		return nil
	}
	for _, p := range b.Parts {
		if s := p.ServiceSet; s != nil {
			s.Checks = slices.DeleteFunc(s.Checks, func(c *record.Check) bool { return c.Kind == record.Check_SCRIPT })
		}
		if err := refuseBuiltInCheck(p.CheckSet.GetCheck().GetId()); err != nil {
			return err
		}
	}
	return command.Validate(command.Type_TYPE_BATCH, b)
}
