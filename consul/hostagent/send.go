package hostagent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/client/apicall"
	"github.com/neogan74/konsul/consul/hostapi"
	"github.com/neogan74/konsul/internal/clock/sleep"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/registry"
)

// update makes a record of the registry equal to the local one. A record that the servers refuse is
// no error, because it must not hold up the others.
func (s *syncer) update(ctx context.Context, of ref) error {
	if !s.isDue(of) {
		return nil
	}
	_, exists := s.registered[of]
	m := s.local[of].record
	try := s.attemptFor(of)
	change := s.describe(of, m)
	err := s.send(ctx, of, change)
	// If the servers refuse a new version, their old one keeps its status. A failing instance could
	// then stay in discovery, so the old version is removed.
	oldMayMislead := denied(err) || (rejected(err) && critical(m))
	if m != nil && exists && oldMayMislead {
		removal := s.describe(of, nil)
		removalErr := s.send(ctx, of, removal)
		if removalErr == nil {
			delete(s.registered, of)
			err = s.send(ctx, of, change) // the id may have belonged to another service
		}
	}
	failed, _ := errors.AsType[*apicall.Error](err)
	switch {
	case err == nil && m == nil:
		delete(s.registered, of)
		s.warnIfUnknown(of)
	case err == nil:
		s.registered[of] = copied{try.fingerprint, m, time.Now()}
		sent := s.local[of]
		sent.resetsTags = false
		s.local[of] = sent
	case errors.Is(err, apicall.ErrHostConflict): // the registry has lost the host
		s.renewAt = time.Time{}
		return err
	case failed != nil && (!unreachable(err) || rejected(err)):
		if denied(err) && change.Instance != nil {
			err = fmt.Errorf("%w: an instance needs a token for its service, from its request, "+
				"its definition or --default-token-file", err)
		}
		s.log.Error("the servers refuse a service or a check of this host; retrying", "id", of.id, "error", err)
		pause := cmp.Or(failed.RetryAfter, refusedEvery)
		if s.removing && m != nil { // a removal may free an id or capacity that the record needs
			pause = retryEvery
		}
		s.refused[of] = refusal{try, time.Now().Add(pause)}
		return nil
	default: // the change may have been applied
		s.registered[of] = copied{}
		return err
	}
	delete(s.refused, of)
	return nil
}

// warnIfUnknown names a removed record that this agent has not had since its start.
func (s *syncer) warnIfUnknown(of ref) {
	if _, known := s.local[of]; known {
		return
	}
	kind := "service"
	if of.check {
		kind = "check"
	}
	s.log.Warn("removed a record from the catalog, because this agent does not have it; "+
		"register it here if the host needs it", kind, of.id)
}

// rejected reports whether the servers work, but do not accept a record.
func rejected(err error) bool {
	failed, _ := errors.AsType[*apicall.Error](err)
	permanent := failed != nil && failed.Status/100 == 4 && !errors.Is(err, apicall.ErrNotApplied)
	return permanent || errors.Is(err, apicall.ErrDiskFull)
}

// critical reports whether m is an instance with a critical check.
func critical(m proto.Message) bool {
	in, _ := m.(*record.Service)
	return slices.ContainsFunc(in.GetChecks(), func(c *record.Check) bool { return c.Status == record.Status_CRITICAL })
}

func denied(err error) bool {
	return errors.Is(err, apicall.ErrForbidden) || errors.Is(err, apicall.ErrUnauthenticated)
}

// send sends a change. An instance is first sent with the token that has registered it. The agent's
// token can still report its statuses after that one has expired or has exceeded its rate.
func (s *syncer) send(ctx context.Context, of ref, change hostapi.HostChange) error {
	tokens := s.tokens.Load()
	first, second := tokens.Agent, tokens.Agent
	if change.Instance != nil {
		first = cmp.Or(s.store.token(of), tokens.Default)
		if first == "" {
			first, second = tokens.Agent, "" // the policy anonymous may have allowed it
		}
	}
	err := s.sendWith(ctx, first, change)
	if s.tokens.outdated(tokens, err) {
		return s.send(ctx, of, change)
	}
	if first != second && (denied(err) || errors.Is(err, apicall.ErrOverloaded)) {
		again := s.sendWith(ctx, second, change)
		if !denied(again) {
			return again
		}
	}
	return err
}

// sendWith sends a change with one token. If the agent's own token is refused as overloaded, it
// repeats the change for up to retryEvery: all tenants share that token's rate, so the next change
// would fail, too. With any other token it returns at once, so that other tenants do not wait.
func (s *syncer) sendWith(ctx context.Context, secret string, change hostapi.HostChange) error {
	shared := secret == s.tokens.Load().Agent
	for begin := time.Now(); ; {
		err := s.servers.WithToken(secret).ChangeHost(ctx, s.store.node.Name, change)
		if !shared || !errors.Is(err, apicall.ErrOverloaded) || time.Since(begin) > retryEvery {
			return err
		}
		_ = sleep.For(ctx, overloadPause) // if ctx ends, the next attempt fails
	}
}

// describe returns the change that writes a record to the registry, or removes it if m is nil.
func (s *syncer) describe(of ref, m proto.Message) hostapi.HostChange {
	change := hostapi.HostChange{ID: s.store.node.Uuid}
	switch m := m.(type) {
	case *record.Service:
		change.Instance, _ = protojson.Marshal(withPassiveChecks(m)) // the store has only valid records
		change.KeepTags = registry.AllowsTagOverride(m) && !s.local[of].resetsTags
	case *record.Check:
		change.Check, _ = protojson.Marshal(passive(m))
	case nil:
		if of.check {
			change.RemoveCheck = of.id
		} else {
			change.RemoveInstance = of.id
			change.Failed = s.local[of].failed
		}
	}
	return change
}

// fingerprintOf returns the fingerprint that a record has in the registry.
func fingerprintOf(m proto.Message) string {
	if in, ok := m.(*record.Service); ok {
		return hostapi.InstanceFingerprint(withPassiveChecks(in))
	}
	return hostapi.CheckFingerprint(passive(m.(*record.Check)))
}

func withPassiveChecks(in *record.Service) *record.Service {
	in = proto.CloneOf(in)
	for i, c := range in.Checks {
		in.Checks[i] = passive(c)
	}
	return in
}

// passive returns a check as the registry has it. Its target, headers and arguments stay on the
// host.
func passive(c *record.Check) *record.Check {
	out := &record.Check{
		Id:         c.Id,
		NodeScoped: true,
		Name:       c.Name,
		Notes:      c.Notes,
		Kind:       record.Check_PASSIVE,
		Status:     c.Status,
		Output:     c.Output,
	}
	if c.Kind != record.Check_PASSIVE {
		out.Extra = fmt.Appendf(nil, `{"Type":%q}`, c.Kind.Name())
	}
	return out
}
