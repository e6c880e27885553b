package request

import (
	"cmp"
	"context"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/neogan74/konsul/service/admission"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/audit"
)

// Config has the settings that all operations share. service.Config describes them and their
// defaults.
type Config struct {
	ACL                       bool
	Audit                     *audit.Log
	WriteTimeout, ReadTimeout time.Duration
	Logger                    hclog.Logger
}

// Authority knows the tokens of callers. It must be safe for concurrent use.
type Authority interface {
	// Authorize gives c its identity, and requires the permission of its route for name.
	Authorize(ctx context.Context, c *Caller, name []byte) error
	// Reauthorize implements Caller.Reauthorize, and Recheck the function Recheck.
	Reauthorize(ctx context.Context, c *Caller) error
	Recheck(c *Caller) error
	// KnownName returns the name of the request's token without waiting for a disk or another
	// machine; "" if it is not known. The token may be out of date, so it decides only whose share
	// the request uses.
	KnownName(c *Caller) string
	// Supervise reviews long requests, at least once in ReviewEvery, and returns when ctx ends.
	Supervise(ctx context.Context, l *LongRequests)
}

// Gate is the state that all requests to one API share. It has their tokens checked, and ends those
// that wait when the API stops. It is safe for concurrent use.
type Gate struct {
	cfg       Config
	authority Authority
	clock     func() int64
	long      LongRequests
	// stopping ends with Drain.
	stopping context.Context
	drain    context.CancelFunc
}

// NewGate returns a gate. clock returns the time in which TTLs count, in nanoseconds. NewGate
// starts no goroutine.
func NewGate(cfg Config, authority Authority, clock func() int64) *Gate {
	cfg.WriteTimeout = cmp.Or(cfg.WriteTimeout, 10*time.Second)
	cfg.ReadTimeout = cmp.Or(cfg.ReadTimeout, 10*time.Second)
	cfg.Logger = cmp.Or(cfg.Logger, hclog.NewNullLogger()).Named("api")
	g := &Gate{cfg: cfg, authority: authority, clock: clock}
	g.long = LongRequests{authority: authority, open: requestSet{}, byToken: map[string]requestSet{}}
	g.stopping, g.drain = context.WithCancel(context.Background())
	return g
}

// InitCaller prepares a zero Caller for a request. Until Authorize has succeeded, an operation with
// c panics.
func (g *Gate) InitCaller(c *Caller, a *Action, o Origin, t *admission.Ticket) {
	c.gate = g
	c.action = a
	c.origin = o
	c.ticket = t
}

// Config returns the shared settings. The caller must not change them.
func (g *Gate) Config() *Config { return &g.cfg }

// Drain ends watches, blocking reads and jobs, and makes the node not ready.
func (g *Gate) Drain() { g.drain() }

// Draining reports whether Drain was called.
func (g *Gate) Draining() bool { return g.stopping.Err() != nil }

// UntilDrained returns a context that also ends with Drain. The caller must cancel it.
func (g *Gate) UntilDrained(ctx context.Context) (context.Context, context.CancelCauseFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(g.stopping, func() { cancel(apierror.ErrDraining) })
	return ctx, func(err error) { stop(); cancel(err) }
}
