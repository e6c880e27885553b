package hostagent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/client/apicall"
	"github.com/neogan74/konsul/client/clientenv"
	"github.com/neogan74/konsul/consul/catalog"
	"github.com/neogan74/konsul/consul/hostapi"
	"github.com/neogan74/konsul/internal/clock/sleep"
	"github.com/neogan74/konsul/internal/fair"
	"github.com/neogan74/konsul/internal/persistence/record"
	registrystate "github.com/neogan74/konsul/internal/registry"
	"github.com/neogan74/konsul/internal/repository"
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
	// overloadPause is the pause before a change is repeated that overloaded servers have refused.
	overloadPause = 100 * time.Millisecond
	// A round ends after roundChanges changes or after roundTime, so that newer changes get a turn.
	roundChanges = 16
	roundTime    = 100 * time.Millisecond
)

// syncer keeps the lease of the host, and makes its records in the registry equal to the store.
type syncer struct {
	store   *store
	servers *hostapi.Client
	tokens  *tokenFiles
	log     hclog.Logger

	// Only run uses these fields.
	address    *addressWatch
	renewal    hostapi.HostRenewal
	renewAt    time.Time
	alive      bool
	registered map[ref]copied
	local      map[ref]local
	queue      fair.Queue[ref] // the records that must be sent
	removing   bool            // the queue had a removal at the beginning of the round
	refused    map[ref]refusal
	conflict   time.Time // since when the servers refuse the name

	mu sync.Mutex
	// done is the index of the state of the last round, and err its error. The next round
	// closes ended.
	done  uint64
	err   error
	ended chan struct{}
	// unsent has the local records that the last round has left in the queue.
	unsent map[ref]bool
	// refusals is the size of refused.
	refusals int
}

// local is a record of the store at the beginning of the round. A removed one stays, with a nil
// record, until it has left the registry. The zero value stands for a record that only the registry
// has.
type local struct {
	record      proto.Message
	fingerprint string
	tenant      fair.Tenant
	registered  uint64 // see source
	// resetsTags is set until the registry has got the tags of a new definition with
	// EnableTagOverride. All other changes of such an instance leave the registry's tags alone, so
	// that a new status does not undo an override.
	resetsTags bool
	// failed is set if record is nil because the instance was critical for too long.
	failed bool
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
	defer s.servers.CloseIdleConnections()
	for {
		state := s.store.state.Load()
		err := s.round(ctx)
		if ctx.Err() != nil {
			return nil // the stop has interrupted the round
		}
		s.report(state.Index(), err)
		if !s.conflict.IsZero() && time.Since(s.conflict) > conflictTimeout {
			return fmt.Errorf("registering the host: %w", err)
		}
		if err != nil {
			_ = sleep.For(ctx, retryEvery/2+rand.N(retryEvery))
			continue
		}
		if s.queue.Len() == 0 {
			waitForChange(ctx, state, s.renewAt)
		}
	}
}

// waitForChange returns when the store has a state after this one, or at a deadline.
func waitForChange(ctx context.Context, state *registrystate.State, deadline time.Time) {
	timer := time.NewTimer(time.Until(deadline))
	defer timer.Stop()
	select {
	case <-state.Version(registrystate.Scope{}).Changed:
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
		s.log.Info("the host is in the catalog", "node", s.store.node.Name, "address", s.renewal.Address)
	}
	s.done = index
	s.err = err
	s.refusals = len(s.refused)
	s.unsent = map[ref]bool{}
	for of := range s.local {
		if s.queue.Has(of) {
			s.unsent[of] = true
		}
	}
	close(s.ended)
	s.ended = make(chan struct{})
}

// advice returns the usual remedy for an error of the lease.
func advice(err error) string {
	failed, ok := errors.AsType[*apicall.Error](err)
	switch {
	case !ok:
		return ""
	case errors.Is(err, apicall.ErrHostConflict):
		return "see " + repository.URL + "docs/host-agent.md#names-and-addresses"
	case denied(err):
		return "give the agent a token with write access to its host (--token-file), " +
			"or the name that its token is for (--node-name)"
	case failed.Code == "host_not_allowed":
		return "allow the name of --servers on each server; the agent's own --http-allowed-hosts does not help"
	case errors.Is(err, apicall.ErrUnreachable), errors.Is(err, apicall.ErrNotKonsul):
		return cmp.Or(clientenv.TLSAdvice(err, failed.Address),
			"check --servers, and that the servers listen on an address that this host reaches (http.host)")
	}
	return "see `konsul cluster status`"
}

// status returns the error of the last round, and the number of refused records.
func (s *syncer) status() (refused int, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.refusals, s.err
}

// flushTimeout bounds the wait of a request for the registry.
const flushTimeout = 2 * time.Second

// flush waits until the registry has the current state of some records, or of all if none is given.
// Programs look themselves up right after their registration. It does not wait while the servers
// fail.
func (s *syncer) flush(ctx context.Context, records ...ref) {
	ctx, cancel := context.WithTimeout(ctx, flushTimeout)
	defer cancel()
	for index := s.store.state.Load().Index(); ctx.Err() == nil; {
		s.mu.Lock()
		unsent := len(s.unsent) > 0
		if len(records) > 0 {
			unsent = slices.ContainsFunc(records, func(of ref) bool { return s.unsent[of] })
		}
		done := (s.done >= index && !unsent) || s.err != nil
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

// round sends differences between the store and the registry, for which their tenants take turns. A
// lease that has expired is renewed only after all of them, so outdated instances do not return
// to discovery.
func (s *syncer) round(ctx context.Context) error {
	if err := s.renewIfDue(ctx); err != nil {
		return err
	}
	address := s.renewal.Address
	s.readStore() // only now, because the renewal may have taken seconds
	s.fillQueue()
	first := s.unsentFailures()
	var nothingHeld fair.Set[ref]
	begin := time.Now()
	for sent := 0; s.queue.Len() > 0; sent++ {
		if s.alive && (sent >= roundChanges || time.Since(begin) > roundTime) {
			break
		}
		if err := s.renewIfDue(ctx); err != nil {
			return err
		}
		if s.renewal.Address != address {
			return nil // the next round reads the moved instances
		}
		var of ref
		if sent < len(first) {
			of = first[sent]
			s.queue.Remove(of)
		} else {
			of = s.queue.Next(&nothingHeld)
			s.queue.Served(of)
		}
		if err := s.update(ctx, of); err != nil {
			return err
		}
	}
	if s.alive {
		return nil
	}
	return s.renew(ctx, true)
}

// unsentFailures returns the critical checks of the node that wait for their first turn. They go
// before the instances, which would otherwise be healthy for a moment on a node in maintenance.
func (s *syncer) unsentFailures() (all []ref) {
	for of := range s.queue.All() {
		check, _ := s.local[of].record.(*record.Check)
		if check.GetStatus() == record.Status_CRITICAL && s.registered[of].record == nil {
			all = append(all, of)
		}
	}
	return all
}

// readStore updates s.local, and forgets the records that are gone on both sides.
func (s *syncer) readStore() {
	want := s.store.records(s.store.state.Load())
	for of, m := range want {
		if s.local[of].record != m {
			s.local[of] = s.nextLocal(of, m)
		}
	}
	for of, l := range s.local {
		if want[of] == nil {
			s.local[of] = local{tenant: l.tenant, failed: l.failed || s.store.hasFailed(l.record)}
		}
	}
	isGone := func(of ref) bool {
		_, exists := s.registered[of]
		return want[of] == nil && !exists
	}
	maps.DeleteFunc(s.local, func(of ref, _ local) bool { return isGone(of) })
	maps.DeleteFunc(s.refused, func(of ref, _ refusal) bool { return isGone(of) })
	for _, of := range slices.Collect(s.queue.All()) {
		if isGone(of) {
			s.queue.Remove(of)
		}
	}
}

// nextLocal returns the entry of s.local for a record that has changed in the store.
func (s *syncer) nextLocal(of ref, m proto.Message) local {
	from := (*s.store.sources.Load())[of]
	next := local{record: m, fingerprint: fingerprintOf(m), tenant: tenantOf(m, from), registered: from.registered}
	if in, ok := m.(*record.Service); ok && registrystate.AllowsTagOverride(in) {
		last, known := s.local[of]
		old, _ := last.record.(*record.Service)
		hasNewTags := known && !slices.Equal(old.GetTags(), in.Tags)
		next.resetsTags = last.resetsTags || hasNewTags || next.registered > last.registered
	}
	return next
}

// fillQueue adds the records that are due, the removals first.
func (s *syncer) fillQueue() {
	push := func(of ref) {
		if !s.queue.Has(of) {
			s.queue.Push(of, s.local[of].tenant, 1)
		}
	}
	s.removing = false
	for of := range s.registered {
		if s.local[of].record == nil && s.isDue(of) {
			s.removing = true
			push(of)
		}
	}
	for of := range s.local {
		if !s.differs(of) {
			delete(s.refused, of)
		} else if s.isDue(of) {
			push(of)
		}
	}
}

// differs reports whether the registry needs a change of a record.
func (s *syncer) differs(of ref) bool {
	want := s.local[of]
	have, exists := s.registered[of]
	if want.record == nil {
		return exists
	}
	// With an equal fingerprint only outputs can differ, and those can wait.
	canWait := have.fingerprint == want.fingerprint && time.Since(have.at) < outputEvery
	return want.resetsTags || (have.record != want.record && !canWait)
}

// isDue reports whether a record differs, and the servers have not just refused it.
func (s *syncer) isDue(of ref) bool {
	last := s.refused[of]
	paused := time.Now().Before(last.until) && last.attempt == s.attemptFor(of)
	return s.differs(of) && !paused
}

func (s *syncer) attemptFor(of ref) attempt {
	return attempt{s.local[of].fingerprint, s.store.token(of), s.tokens.Load()}
}

func (s *syncer) renewIfDue(ctx context.Context) error {
	if time.Now().Before(s.renewAt) {
		return nil
	}
	if err := s.followAddress(ctx); err != nil {
		s.conflict = time.Time{}
		return err
	}
	return s.renew(ctx, false)
}

func (s *syncer) renew(ctx context.Context, revive bool) error {
	begin := time.Now()
	s.renewal.Revive = revive
	s.renewAt = begin // after a failure the renewal stays due
	state, err := s.sendRenewal(ctx, s.renewal)
	if errors.Is(err, apicall.ErrHostConflict) && s.renewal.Version != 0 {
		s.renewal.Version = 0 // the registry has lost the host, so it must register again
		return s.renew(ctx, false)
	}
	if !errors.Is(err, apicall.ErrHostConflict) {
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
	s.store.file.dnsDomain.Store(&state.DNSDomain)
	for _, id := range state.Removed {
		if s.store.state.Load().LocalInstance(s.store.node.Id, id).Service == nil {
			s.warnIfUnknown(instanceRef(id))
		}
	}
	if state.Records == nil {
		return nil
	}
	known := s.registered
	s.registered = map[ref]copied{}
	// The list is cut if other callers have registered many instances on this node. An instance
	// that the agent has sent may then be missing from it, but must still be removed when it is
	// deregistered.
	if len(state.Records.Instances) >= catalog.MaxListedInstances {
		for of := range s.local {
			if have, exists := known[of]; exists && !of.check {
				s.registered[of] = have
			}
		}
	}
	add := func(of ref, fingerprint string) {
		s.registered[of] = known[of]
		if known[of].fingerprint != fingerprint {
			s.registered[of] = copied{fingerprint: fingerprint, at: begin}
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

// sendRenewal waits for as long as a lease lasts, so that slow servers keep the host. No request
// continues after it returns: a repeated one could revive a lease that has expired meanwhile.
func (s *syncer) sendRenewal(ctx context.Context, renewal hostapi.HostRenewal) (hostapi.HostState, error) {
	ctx, cancel := context.WithTimeout(ctx, catalog.HostTTL)
	defer cancel()
	servers := s.servers.WithToken(s.tokens.Load().Agent).WithTimeout(catalog.HostTTL)
	return apicall.Hedge(servers.Caller, serverTimeout, func(via *apicall.Caller) (hostapi.HostState, error) {
		client := hostapi.Client{Caller: via}
		return client.RenewHost(ctx, s.store.node.Name, renewal)
	})
}
