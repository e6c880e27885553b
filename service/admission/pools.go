// Package admission decides which requests a node serves, and bounds the resources that they use:
// connections, memory, worker slots to build a response, and slots for long jobs.
//
// A server has one [Pools]. Each request has one [Ticket], through which it takes resources from
// the pools, and which returns them when the request ends. See DESIGN.md.
//
// This package is not meant for other modules: its API may change in any release.
package admission

import (
	"net"
	"runtime"
	"time"

	"github.com/neogan74/konsul/internal/fair"
)

// Config has the sizes of the pools. It has no defaults.
type Config struct {
	// These are the fields of api.Config with the same names.
	MaxConnections          int
	MaxInFlight, MaxWaiting int
	ClientRate              int
	MaxMemory               int64

	// MemoryTimeout bounds one wait for memory.
	MemoryTimeout time.Duration
	// StallTimeout is how long the client of a job may be stalled before another job can replace
	// it.
	StallTimeout time.Duration
	// WriteTimeout is the time that Ticket.ExtendDeadlines adds for sending the response.
	WriteTimeout time.Duration
}

// workers returns how many requests may build a response at the same time. A node with few
// processors has more worker slots than processors, because some requests wait for the disk.
func workers() int { return max(8, runtime.GOMAXPROCS(0)) }

// Pools has the resources that the requests of one server share. It is safe for concurrent use.
type Pools struct {
	cfg      Config
	listener *listener // nil until Listen
	rates    *rates
	inFlight *fair.Pool
	waiting  *fair.Pool
	workers  *fair.Pool // see Ticket.AcquireWorker
	slots    map[Job]*slots

	// The memory budgets are separate, because a request holds memory of one while it waits for
	// another. With a single budget, such requests could all wait for each other.
	buffers  *budget // bodies, responses and incomplete headers
	decoded  *budget // decoded bodies
	retained *budget // large headers and filters
	events   *eventBudget
}

// New returns pools of which nothing is taken. It starts no goroutine.
func New(cfg Config) *Pools {
	return &Pools{
		cfg:      cfg,
		rates:    newRates(cfg.ClientRate),
		inFlight: fair.NewPool(int64(cfg.MaxInFlight)),
		waiting:  fair.NewPool(int64(cfg.MaxWaiting)),
		workers:  fair.NewPool(int64(workers())),
		slots:    jobSlots(cfg.StallTimeout),
		buffers:  newBudget(cfg.MaxMemory),
		decoded:  newBudget(cfg.MaxMemory / 2),
		retained: newBudget(cfg.MaxMemory / 2),
		events:   newEventBudget(cfg.MaxMemory, SmallSize),
	}
}

// Listen returns a listener on l with at most Config.MaxConnections open connections, and a few
// more for health checks. Several listeners share that limit. The first call must return before
// any other use of p. The http.Server must use [ConnContext] and [ConnState].
func (p *Pools) Listen(l net.Listener) net.Listener {
	if p.listener != nil {
		return sharingListener{l, p.listener}
	}
	p.listener = newListener(l, p.cfg.MaxConnections, p.buffers)
	return p.listener
}

// Connections returns the number of open connections.
func (p *Pools) Connections() int {
	if p.listener == nil {
		return 0
	}
	return p.listener.count()
}

// InFlight returns the number of requests in progress.
func (p *Pools) InFlight() int64 { return p.inFlight.Used() }

// Waiting returns the number of watches and blocking reads that wait.
func (p *Pools) Waiting() int64 { return p.waiting.Used() }

// BufferBytes returns the memory that bodies, responses and incomplete headers have taken. It can
// exceed Config.MaxMemory; see [Response].
func (p *Pools) BufferBytes() int64 { return p.buffers.used() }
