package hostagent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/api/service/catalog"
	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/cmd/konsul/internal/cli"
	"github.com/neogan74/konsul/internal/clock/sleep"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/persistence/registry"
)

const (
	// renewEvery leaves time to try two servers that hang before the lease expires.
	renewEvery = catalog.HostTTL / 3
	// retryEvery is the mean pause after a failure.
	retryEvery = time.Second
	// conflictTimeout is how long the agent waits for the lease of another agent to expire. That
	// may be this host before it lost its data directory or changed its address.
	conflictTimeout = catalog.HostTTL + 3*time.Second
	// outputEvery is the least time between two writes of a record in which only outputs differ.
	// The write waits for the next renewal.
	outputEvery = 5*time.Minute - renewEvery
	// refusedEvery is the pause before a record that the servers have refused is sent again.
	refusedEvery = 30 * time.Second
)

// syncer keeps the lease of the host, and makes its records in the catalog equal to the store.
type syncer struct {
	store   *store
	servers *client.Client
	tokens  *atomic.Pointer[Tokens]
	log     hclog.Logger

	// Only run uses these fields.
	renewal  wire.HostRenewal
	renewAt  time.Time
	alive    bool
	catalog  map[ref]copied
	refused  map[ref]refusal
	conflict time.Time // since when the servers refuse the name

	mu sync.Mutex
	// done is the index of the state of the last round, and err its error. The next round
	// closes ended.
	done  uint64
	err   error
	ended chan struct{}
	// refusals is the size of refused.
	refusals int
}

// copied is a record as it was sent to the servers, or found there.
type copied struct {
	fingerprint string
	record      proto.Message // the record in the store; nil if it is not known
	at          time.Time
}

// attempt has the parts of a request that can change whether the servers accept a record.
type attempt struct {
	fingerprint, token string
	tokens             Tokens
}

// refusal says until when an attempt is not repeated.
type refusal struct {
	attempt
	until time.Time
}

// run returns nil when ctx ends, and an error if the name of the host stays in use.
func (s *syncer) run(ctx context.Context) error {
	for {
		state := s.store.state.Load()
		err := s.round(ctx)
		if ctx.Err() != nil {
			return nil //nolint:nilerr // the stop has interrupted the round
		}
		s.report(state.Index(), err)
		if !s.conflict.IsZero() && time.Since(s.conflict) > conflictTimeout {
			return fmt.Errorf("registering the host: %w", err)
		}
		if err != nil {
			_ = sleep.For(ctx, retryEvery/2+rand.N(retryEvery))
			continue
		}
		waitForChange(ctx, state, s.renewAt)
	}
}

// waitForChange returns when the store has a state after this one, or at a deadline.
func waitForChange(ctx context.Context, state *registry.State, deadline time.Time) {
	timer := time.NewTimer(time.Until(deadline))
	defer timer.Stop()
	select {
	case <-state.Version(registry.Scope{}).Changed:
	case <-timer.C:
	case <-ctx.Done():
	}
}

func (s *syncer) report(index uint64, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case err != nil && (s.err == nil || err.Error() != s.err.Error()):
		s.log.Error("the catalog does not get the changes of this host; retrying", "error", err, "advice", advice(err))
	case err == nil && (s.err != nil || s.done == 0):
		s.log.Info("the host is in the catalog", "node", s.store.node.Name, "address", s.store.node.Address)
	}
	s.done = index
	s.err = err
	s.refusals = len(s.refused)
	close(s.ended)
	s.ended = make(chan struct{})
}

// advice returns the usual remedy for an error of the lease.
func advice(err error) string {
	failed, ok := errors.AsType[*client.Error](err)
	switch {
	case !ok:
		return ""
	case errors.Is(err, client.ErrHostConflict):
		return "see the section Names in docs/host-agent.md"
	case denied(err):
		return "give the agent a token with write access to its host (--token-file)"
	case client.IsUnreachable(err):
		return cmp.Or(cli.SecureAdvice(err, failed.Address), "check --servers, and that the servers listen on an address that this host reaches (http.host)")
	}
	return "see `konsul cluster status`"
}

// status returns the error of the last round, and the number of refused records.
func (s *syncer) status() (refused int, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.refusals, s.err
}

// flushTimeout bounds the wait of a request for the catalog.
const flushTimeout = 2 * time.Second

// flush waits until the catalog has the current state, because programs look themselves up right
// after their registration. It does not wait while the servers fail.
func (s *syncer) flush(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, flushTimeout)
	defer cancel()
	for index := s.store.state.Load().Index(); ctx.Err() == nil; {
		s.mu.Lock()
		done := s.done >= index || s.err != nil
		ended := s.ended
		s.mu.Unlock()
		if done {
			return
		}
		select {
		case <-ended:
		case <-ctx.Done():
		}
	}
}

// round sends the differences between the store and the catalog. A lease that has expired is
// renewed only afterwards, so that outdated instances do not return to discovery.
func (s *syncer) round(ctx context.Context) error {
	if err := s.renewIfDue(ctx); err != nil {
		return err
	}
	want := s.store.records(s.store.state.Load()) // the renewal may have taken seconds
	for of := range s.refused {
		if _, exists := s.catalog[of]; want[of] == nil && !exists {
			delete(s.refused, of)
		}
	}
	var gone []ref
	for of := range s.catalog {
		if want[of] == nil {
			gone = append(gone, of)
		}
	}
	for _, of := range gone {
		if err := s.update(ctx, of, nil); err != nil {
			return err
		}
	}
	for of, m := range want {
		if err := s.update(ctx, of, m); err != nil {
			return err
		}
	}
	if s.alive {
		return nil
	}
	return s.renew(ctx, true)
}

func (s *syncer) renewIfDue(ctx context.Context) error {
	if time.Now().Before(s.renewAt) {
		return nil
	}
	return s.renew(ctx, false)
}

func (s *syncer) renew(ctx context.Context, revive bool) error {
	begin := time.Now()
	s.renewal.Revive = revive
	s.renewAt = begin // after a failure the renewal stays due
	state, err := s.servers.WithToken(s.tokens.Load().Agent).RenewHost(ctx, s.store.node.Name, s.renewal)
	if !errors.Is(err, client.ErrHostConflict) {
		s.conflict = time.Time{}
	} else if s.conflict.IsZero() {
		s.conflict = begin
	}
	if err != nil {
		return err
	}
	// The jitter spreads the hosts that have returned together after an outage.
	s.renewAt = begin.Add(renewEvery - rand.N(renewEvery/8))
	s.alive = state.Alive
	s.renewal.Version = state.Version
	s.store.file.datacenter.Store(&state.Datacenter)
	if state.Records == nil {
		return nil
	}
	known := s.catalog
	s.catalog = map[ref]copied{}
	add := func(of ref, fingerprint string) {
		s.catalog[of] = known[of]
		if known[of].fingerprint != fingerprint {
			s.catalog[of] = copied{fingerprint: fingerprint, at: begin}
		}
	}
	for id, fingerprint := range state.Records.Instances {
		add(instanceRef(id), fingerprint)
	}
	for id, fingerprint := range state.Records.Checks {
		add(checkRef(id), fingerprint)
	}
	return nil
}

// update makes one record of the catalog equal to m, or removes it if m is nil. A record that the
// servers refuse is no error, because it must not hold up the others.
func (s *syncer) update(ctx context.Context, of ref, m proto.Message) error {
	have, exists := s.catalog[of]
	if m != nil && have.record == m {
		return nil
	}
	change, fingerprint := s.describe(of, m)
	// With an equal fingerprint only outputs can differ, and those can wait.
	if exists && have.fingerprint == fingerprint && time.Since(have.at) < outputEvery {
		delete(s.refused, of)
		return nil
	}
	try := attempt{fingerprint, s.store.token(of), *s.tokens.Load()}
	if last := s.refused[of]; last.attempt == try && time.Now().Before(last.until) {
		return nil
	}
	if err := s.renewIfDue(ctx); err != nil {
		return err
	}
	err := s.send(ctx, of, change)
	// If the servers refuse a new version, their old one keeps its status. A failing instance could
	// then stay in discovery, so the old version is removed.
	oldMayMislead := denied(err) || (rejected(err) && critical(m))
	if m != nil && exists && oldMayMislead {
		removal, _ := s.describe(of, nil)
		removalErr := s.send(ctx, of, removal)
		if removalErr == nil {
			delete(s.catalog, of)
			err = s.send(ctx, of, change) // the id may have belonged to another service
		}
	}
	failed, _ := errors.AsType[*client.Error](err)
	switch {
	case err == nil && m == nil:
		delete(s.catalog, of)
	case err == nil:
		s.catalog[of] = copied{fingerprint, m, time.Now()}
	case errors.Is(err, client.ErrHostConflict): // the catalog has lost the host
		s.renewAt = time.Time{}
		return err
	case failed != nil && !unreachable(err):
		if denied(err) && change.Instance != nil {
			err = fmt.Errorf("%w: an instance needs a token for its service, from its request, its definition or --default-token-file", err)
		}
		s.log.Error("the servers refuse a service or a check of this host; retrying", "id", of.id, "error", err)
		s.refused[of] = refusal{try, time.Now().Add(cmp.Or(failed.RetryAfter, refusedEvery))}
		return nil
	default: // the change may have been applied
		s.catalog[of] = copied{}
		return err
	}
	delete(s.refused, of)
	return nil
}

// rejected reports whether the servers work, but do not accept a record.
func rejected(err error) bool {
	failed, _ := errors.AsType[*client.Error](err)
	permanent := failed != nil && failed.Status/100 == 4 && !errors.Is(err, client.ErrNotApplied)
	return permanent || errors.Is(err, client.ErrDiskFull)
}

// critical reports whether m is an instance with a critical check.
func critical(m proto.Message) bool {
	in, _ := m.(*record.Service)
	return slices.ContainsFunc(in.GetChecks(), func(c *record.Check) bool { return c.Status == record.Status_CRITICAL })
}

func denied(err error) bool {
	return errors.Is(err, client.ErrForbidden) || errors.Is(err, client.ErrUnauthenticated)
}

// send sends a change. An instance is first sent with the token that has registered it. The agent's
// token can still report its statuses after that one has expired.
func (s *syncer) send(ctx context.Context, of ref, change wire.HostChange) error {
	tokens := s.tokens.Load()
	first, second := tokens.Agent, tokens.Agent
	if change.Instance != nil {
		first = cmp.Or(s.store.token(of), tokens.Default)
		if first == "" {
			first, second = tokens.Agent, "" // the policy anonymous may have allowed it
		}
	}
	err := s.servers.WithToken(first).ChangeHost(ctx, s.store.node.Name, change)
	if denied(err) && first != second {
		if again := s.servers.WithToken(second).ChangeHost(ctx, s.store.node.Name, change); !denied(again) {
			return again
		}
	}
	return err
}

// describe returns the change that writes a record to the catalog, and the fingerprint there.
func (s *syncer) describe(of ref, m proto.Message) (change wire.HostChange, fingerprint string) {
	change.ID = s.store.node.Uuid
	switch m := m.(type) {
	case *record.Service:
		in := proto.CloneOf(m)
		for i, c := range in.Checks {
			in.Checks[i] = passive(c)
		}
		change.Instance, _ = protojson.Marshal(in) // the store has only valid records
		fingerprint = registry.InstanceFingerprint(in)
	case *record.Check:
		change.Check, _ = protojson.Marshal(passive(m))
		fingerprint = registry.CheckFingerprint(passive(m))
	case nil:
		fingerprint = "removed"
		if of.check {
			change.RemoveCheck = of.id
		} else {
			change.RemoveInstance = of.id
		}
	}
	return change, fingerprint
}

// passive returns a check as the catalog has it. Its target, headers and arguments stay on the
// host.
func passive(c *record.Check) *record.Check {
	out := &record.Check{Id: c.Id, NodeScoped: true, Name: c.Name, Notes: c.Notes, Kind: record.Check_PASSIVE, Status: c.Status, Output: c.Output}
	if c.Kind != record.Check_PASSIVE {
		out.Extra = fmt.Appendf(nil, `{"Type":%q}`, c.Kind.Name())
	}
	return out
}
