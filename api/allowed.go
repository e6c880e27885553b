package api

import (
	"cmp"
	"context"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/acl"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/persistence/registry"
)

// allowedView is a View without what a request may not read. Handlers get no other one from call.view, so
// an answer cannot have too much. It embeds nothing, so that a new method of View is not allowed by
// itself.
type allowedView struct {
	all View
	*access
	// services is the level that a service needs: acl.List if only names are sent.
	services acl.Level
}

func (v *allowedView) Index() uint64        { return v.all.Index() }
func (v *allowedView) Time() (int64, error) { return v.all.Time() }
func (v *allowedView) Close()               { v.all.Close() }
func (v *allowedView) VerifyTables(ctx context.Context, prefix []byte) error {
	return v.all.VerifyTables(ctx, prefix)
}

func (v *allowedView) KV(key []byte) (*record.KV, error) {
	if !v.who.AllowsName(acl.Keys, key, acl.Read) {
		return nil, mvcc.ErrKeyNotFound
	}
	return v.all.KV(key)
}

func (v *allowedView) DeletedAt(key []byte) (uint64, error) {
	if !v.who.AllowsName(acl.Keys, key, acl.Read) {
		return 0, nil
	}
	return v.all.DeletedAt(key)
}

func (v *allowedView) AppliedAt(index uint64) time.Time { return v.all.AppliedAt(index) }

func (v *allowedView) Scan(prefix, start []byte, fn func(key, value []byte) error) error {
	return v.scan(start, acl.Read, func(start []byte, allowed func([]byte) bool) error {
		return v.all.Scan(prefix, start, func(stored, value []byte) error {
			if !allowed(stored) {
				return mvcc.ErrStop
			}
			return fn(stored, value)
		})
	})
}

func (v *allowedView) ScanKeys(prefix, start []byte, fn func(key []byte) error) error {
	return v.scan(start, acl.List, func(start []byte, allowed func([]byte) bool) error {
		return v.all.ScanKeys(prefix, start, func(stored []byte) error {
			if !allowed(stored) {
				return mvcc.ErrStop
			}
			return fn(stored)
		})
	})
}

// scan begins a new part after each key that is not allowed, at the next one that may be: a token for few
// keys must not make the node read all others.
func (v *allowedView) scan(start []byte, want acl.Level, part func(start []byte, allowed func(stored []byte) bool) error) error {
	for {
		var next []byte
		err := part(start, func(stored []byte) bool {
			key, ok := keys.UserKey(stored)
			if !ok || v.who.AllowsName(acl.Keys, key, want) {
				return ok
			}
			if name, more := v.who.NextAllowed(acl.Keys, key, want); more {
				next = keys.KVKey([]byte(name))
			}
			return false
		})
		if err != nil || next == nil {
			return err
		}
		start = next
	}
}

func (v *allowedView) Instances(name string) ([]registry.Instance, error) {
	if !v.who.AllowsName(acl.Services, []byte(name), v.services) {
		return nil, nil
	}
	return v.all.Instances(name)
}

func (v *allowedView) Instance(name, id string) (*record.Service, error) {
	if !v.who.AllowsName(acl.Services, []byte(name), v.services) {
		return nil, nil
	}
	return v.all.Instance(name, id)
}

func (v *allowedView) ServiceGone(name string) (bool, error) {
	if !v.who.AllowsName(acl.Services, []byte(name), v.services) {
		return false, nil
	}
	return v.all.ServiceGone(name)
}

func (v *allowedView) Services(fn func(registry.Instance) error) error {
	return v.all.Services(func(in registry.Instance) error {
		if !v.who.AllowsName(acl.Services, []byte(in.Name), v.services) {
			return nil
		}
		return fn(in)
	})
}

func (v *allowedView) Session(id string) (*record.Session, int64, error) {
	if !v.who.Allows(acl.Sessions, acl.Read) {
		return nil, 0, registry.ErrSessionNotFound
	}
	return v.all.Session(id)
}

func (v *allowedView) Sessions(fn func(s *record.Session, deadline int64) error) error {
	if !v.who.Allows(acl.Sessions, acl.Read) {
		return nil
	}
	return v.all.Sessions(fn)
}

func (v *allowedView) Held(session string, fn func(key []byte) error) error {
	return v.all.Held(session, func(key []byte) error {
		if !v.who.Allows(acl.Sessions, acl.Read) || !v.who.AllowsName(acl.Keys, key, acl.Read) {
			return nil
		}
		return fn(key)
	})
}

func (v *allowedView) NodeChecks(node string, fn func(node string, c *record.Check) error) error {
	if !v.who.Allows(acl.Checks, acl.Read) {
		return nil
	}
	return v.all.NodeChecks(node, fn)
}

// Nodes and UserEvents have no names of their own in rules: the need of the route decides.
func (v *allowedView) Nodes() ([]*record.Node, error)           { return v.all.Nodes() }
func (v *allowedView) UserEvents() ([]*record.UserEvent, error) { return v.all.UserEvents() }

// allowedEvents removes the events of what the request may not see.
func (a *access) allowedEvents(events []fsm.Event, want acl.Level) []fsm.Event {
	return slices.DeleteFunc(events, func(e fsm.Event) bool {
		switch {
		case e.Node != "":
			return !a.who.Allows(acl.Checks, want)
		case e.Name != "":
			return !a.who.AllowsName(acl.Services, []byte(e.Name), want)
		}
		return !a.who.AllowsName(acl.Keys, e.Key, want)
	})
}

// allowsAllOf reports whether the request may see every change that a filter finds. Where a filter names
// one thing, the request was authorised for it.
func (a *access) allowsAllOf(f fsm.Filter) bool {
	switch {
	case f.NodeChecks, f.Node != "", f.Sessions, f.Nodes, f.UserEvents:
		return true
	case f.Services:
		return a.who.AllowsBelow(acl.Services, nil, acl.List)
	case f.Service != "", f.Key != nil:
		return true
	}
	return a.who.AllowsBelow(acl.Keys, f.Prefix, acl.List)
}

// waitAllowed returns when there is a change that the request may see, so that an answer does not show
// that something else has changed.
func (c *call) waitAllowed(ctx context.Context, filters []fsm.Filter, after uint64) error {
	i := slices.IndexFunc(filters, func(f fsm.Filter) bool { return !c.allowsAllOf(f) })
	if i < 0 {
		return c.s.node.WaitChange(ctx, after, filters...)
	}
	if len(filters) == 1 {
		return c.waitAllowedEvent(ctx, filters[0], after)
	}
	both, cancel := context.WithCancel(ctx)
	defer cancel()
	ends := make(chan error, 2) // the first result counts
	end := func(err error) { ends <- err; cancel() }
	go func() { end(c.waitAllowed(both, slices.Concat(filters[:i], filters[i+1:]), after)) }()
	end(c.waitAllowedEvent(both, filters[i], after))
	first, _ := <-ends, <-ends
	return first
}

// waitAllowedEvent is waitAllowed for a filter that also finds changes which the request may not see.
func (c *call) waitAllowedEvent(ctx context.Context, f fsm.Filter, after uint64) error {
	sub, err := c.s.node.Subscribe(f, after)
	if err != nil {
		return err
	}
	defer sub.Close()
	for {
		events, _, err := sub.Next(ctx)
		if err != nil || len(c.allowedEvents(events, acl.List)) > 0 {
			return err
		}
	}
}

var onKeys = []acl.Resource{acl.Keys}

// mayPropose checks what the body of a request names, everything before anything is written. The need of the
// route covers all other commands.
func (a *access) mayPropose(m proto.Message) error {
	if a.who == everyone {
		return nil
	}
	switch m := m.(type) {
	case *command.Txn:
		for _, compare := range m.Compare { // also "<" and ">" reveal a value
			if err := a.allows(need{scope: one, level: acl.Read, of: onKeys, name: compare.Key}); err != nil {
				return err
			}
		}
		return cmp.Or(a.mayDo(m.Then), a.mayDo(m.Else))
	case *command.ServiceSet:
		if slices.ContainsFunc(m.Checks, func(c *command.Check) bool { return nodeRuns(c.Kind) }) {
			return a.allows(on(acl.Checks, acl.Write))
		}
	case *command.Batch:
		for _, p := range m.Parts {
			if err := a.mayProposePart(p); err != nil {
				return err
			}
		}
	}
	return nil
}

// mayProposePart checks one command of a batch. Its names are not in the path of the request.
func (a *access) mayProposePart(p *command.Part) error {
	var service string
	switch {
	case p.Txn != nil:
		return a.mayPropose(p.Txn)
	case p.ServiceSet != nil:
		service = p.ServiceSet.Name
	case p.ServiceDelete != nil:
		service = p.ServiceDelete.Name
	case p.CheckUpdate.GetService() != "":
		service = p.CheckUpdate.Service
	default:
		return a.allows(on(acl.Checks, acl.Write))
	}
	// A request can reach a service by the id of an instance or check. The refusal must not reveal a hidden name.
	if !a.who.AllowsName(acl.Services, []byte(service), acl.List) {
		return a.refuse("write access to each changed service")
	}
	if err := a.allows(onNamed(acl.Services, acl.Write).to([]byte(service))); err != nil || p.ServiceSet == nil {
		return err
	}
	return a.mayPropose(p.ServiceSet)
}

func (a *access) mayDo(ops []*command.Op) error {
	for _, op := range ops {
		n := need{scope: one, level: acl.Write, of: onKeys, name: op.Key}
		switch op.Kind {
		case command.Op_GET:
			n.level = acl.Read
		case command.Op_DELETE_PREFIX:
			n.scope = all
		}
		if err := a.allows(n); err != nil {
			return err
		}
	}
	return nil
}
