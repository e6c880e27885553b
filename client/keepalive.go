package client

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/neogan74/konsul/client/apicall"
	"github.com/neogan74/konsul/internal/clock/sleep"
)

// DefaultServiceTTL is the TTL of a service that KeepAlive registers without one.
const DefaultServiceTTL = 30 * time.Second

// KeepAliveOptions are optional.
type KeepAliveOptions struct {
	// OnTrouble is called with the error of a failed heartbeat, which is tried again. May be nil;
	// it is called from another goroutine.
	OnTrouble func(error)
	// OnRegister is called after each registration after the first: the instance had expired or was
	// deregistered, or the cluster's data was replaced. May be nil; it is called from another
	// goroutine.
	OnRegister func(RegisterResult)
}

// Registration is an instance of a service that is kept alive.
type Registration struct {
	RegisterResult // the first

	client  *Client
	service atomic.Pointer[Service] // the registration to repeat when the instance is lost
	options KeepAliveOptions
	ctx     context.Context
	cancel  context.CancelFunc
	beating sync.Mutex // held during a heartbeat, but not while OnTrouble or OnRegister run
	closing sync.Mutex // held by Close
	// registered has the cluster and the index of the last registration. beating guards it.
	registered Meta
}

// KeepAlive registers an instance, sends its heartbeats, and registers it again if it is lost,
// until Close. When ctx ends, it calls Close with a timeout of five seconds. After an error the
// instance is not registered, unless it is ErrOutcomeUnknown. The caller has to update TTL checks.
//
// Without an ID the instance gets its address and port as its id, such as "10.0.0.7:80", so that
// replicas do not replace each other. Pass Registration.ID to calls that take an id, such as
// UpdateCheck, or Register with a new address.
//
// An instance has one Registration in a client: another KeepAlive with the same name and id
// replaces it, and Close of the former then does nothing. Register of this client also replaces the
// registration that is repeated, and Deregister ends the Registration.
func (c *Client) KeepAlive(ctx context.Context, s Service, o KeepAliveOptions) (*Registration, error) {
	if s.ID == "" {
		s.ID = s.hostPort()
	}
	if s.TTL == 0 {
		s.TTL = DefaultServiceTTL
	}
	if o.OnTrouble == nil {
		o.OnTrouble = func(error) {}
	}
	if o.OnRegister == nil {
		o.OnRegister = func(RegisterResult) {}
	}
	sent := time.Now()
	var meta Meta
	// With an idempotency key the request is repeated if its node fails, so a program that starts
	// during an election need not handle an unknown outcome.
	result, err := c.Register(ctx, s, IdempotencyKey(randomKey()), WithMeta(&meta))
	if err != nil {
		return nil, err
	}
	s.ID = result.ID
	r := &Registration{RegisterResult: result, client: c, options: o, registered: meta}
	r.service.Store(&s)
	r.ctx, r.cancel = context.WithCancel(ctx)
	if before := c.kept.put(r.key(), r); before != nil {
		before.cancel()
	}
	go func() {
		r.run(sent)
		if ctx.Err() != nil {
			bounded, cancel := context.WithTimeout(context.WithoutCancel(ctx), abandonTimeout)
			defer cancel()
			_ = r.Close(bounded) // a later Close returns the error
		}
	}()
	return r, nil
}

// Close ends the heartbeats and deregisters the instance. It is not an error if the instance does
// not exist any more. After an error another Close tries again; without it the instance expires
// after its TTL. After a success further calls do nothing.
func (r *Registration) Close(ctx context.Context) error {
	r.closing.Lock()
	defer r.closing.Unlock()
	r.end()
	if r.client.kept.get(r.key()) != r {
		return nil // closed, deregistered or replaced
	}
	err := retryUnknown(ctx, func() error { return r.client.deregister(ctx, r.Name, r.ID) })
	if err != nil && !errors.Is(err, ErrNotFound) {
		return err
	}
	r.client.kept.remove(r.key(), r)
	return nil
}

// end ends the heartbeats, and waits for a registration in progress.
func (r *Registration) end() {
	r.cancel()
	r.beating.Lock()
	defer r.beating.Unlock()
}

func (r *Registration) key() instanceKey { return keyOf(r.Name, r.ID) }

// every returns the time between heartbeats: a third of the TTL.
func (r *Registration) every() time.Duration {
	if ttl := r.service.Load().TTL; ttl > 0 {
		return ttl / 3
	}
	return DefaultServiceTTL / 3 // Register has removed the TTL
}

// run sends heartbeats at a third of the TTL, and sooner after a failure.
func (r *Registration) run(sent time.Time) {
	wait := time.Until(sent.Add(r.every()))
	for failures := 0; sleep.For(r.ctx, wait) == nil; {
		sent = time.Now()
		every := r.every()
		again, err := r.beat(every)
		if again != nil {
			r.options.OnRegister(*again)
		}
		switch {
		case err == nil:
			failures = 0
			wait = time.Until(sent.Add(every))
		case r.ctx.Err() == nil:
			r.options.OnTrouble(err)
			wait = min(apicall.Backoff(failures), every)
			failures++
		}
	}
}

// beat sends one heartbeat, or registers the instance again if it is lost. Registering every time
// would be simpler, but would overwrite a successor with the same id. every is the interval of the
// heartbeats.
func (r *Registration) beat(every time.Duration) (again *RegisterResult, err error) {
	r.beating.Lock()
	defer r.beating.Unlock()
	registered := r.registered
	renew := func(via *apicall.Caller) (bool, error) { return r.renew(via, registered) }
	lost, err := apicall.Hedge(r.client.caller, max(every, time.Second), renew)
	if !lost {
		return nil, err
	}
	for {
		var meta Meta
		now := r.service.Load()
		result, err := r.client.register(r.ctx, *now, WithMeta(&meta))
		if err != nil {
			return nil, err
		}
		if r.service.Load() == now { // otherwise it may have replaced a newer registration from Register
			r.registered = meta
			return &result, nil
		}
	}
}

// renew sends a heartbeat, and reports whether the cluster has lost the registration. The heartbeat
// can succeed nevertheless: a restore, or an import into a new cluster, may bring back an instance
// with the same id and the address of an earlier process.
func (r *Registration) renew(via *apicall.Caller, registered Meta) (lost bool, err error) {
	var meta Meta
	renewed, err := r.client.with(via).heartbeat(r.ctx, r.Name, r.ID, &meta, true)
	if err != nil {
		return errors.Is(err, ErrServiceExpired) || errors.Is(err, ErrServiceNotFound), err
	}
	return meta.Cluster != registered.Cluster || renewed.RestoreIndex > registered.Index, nil
}
