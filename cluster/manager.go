// Package cluster manages the membership of a cluster: forming it, joining and leaving, votes and
// addresses, and forwarding operations to the leader. See DESIGN.md.
package cluster

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/neogan74/konsul/internal/disk/statefile"
	"github.com/neogan74/konsul/internal/failpoint"
	"github.com/neogan74/konsul/internal/peer"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/raftstore"
)

// Manager manages the membership of one node. Its methods may be called at any time and from any
// goroutine; Run does the background work.
type Manager struct {
	cfg     Config
	log     hclog.Logger
	time    timing
	store   Store
	peers   caller
	forming formingCaller // set by New
	http    *httpClient
	votes   *votes
	notices *notices
	// moved has the members that respond at another address than that of the configuration.
	moved *peer.Redirects
	// bindsIDs is set if each node can use only the id of its certificate. Then a node joins only
	// after an operator has admitted it.
	bindsIDs bool
	// members reads the member records, by id.
	members func() (map[string]*record.Member, error)

	// made is the time at which New was called.
	made time.Time
	// broken is the error that New found and Run returns.
	broken error

	// changeMu serializes the changes of membership while this node leads.
	changeMu chanMutex
	// changed wakes reconcileLoop after such a change.
	changed chan struct{}

	// formMu serializes setting the cluster id.
	formMu failpoint.Mutex

	// Only enter uses these: the time since which this node could propose a cluster, and the
	// highest round of another proposer.
	turnSince time.Time
	highest   uint64

	faultMu sync.Mutex // guards refusal and elsewhere
	// refusal is set if the cluster refuses this node's join until an operator acts.
	refusal error
	// elsewhere is set if the join addresses lead to another cluster than this node's own.
	elsewhere error
}

// chanMutex is a lock whose holder may wait for timers. A wait for a sync.Mutex would stop the
// clock of a synctest bubble.
type chanMutex chan struct{}

func (m chanMutex) Lock()   { m <- struct{}{} }
func (m chanMutex) Unlock() { <-m }

// New returns a node's manager and registers its methods with the store's peer server. If cfg or
// cluster-state.json is invalid, Run returns the error.
func New(cfg Config, store *raftstore.Store) *Manager {
	m := newManager(cfg, store, store.PeerClient())
	m.time.allow(store.MinTimeout())
	m.register(store.PeerServer())
	m.forming, m.moved, m.bindsIDs = store.PeerClient(), store.PeerClient().Redirects(), store.BindsIDs()
	m.registerForming(store.PeerServer())
	return m
}

func newManager(cfg Config, store Store, peers caller) *Manager {
	cfg = cfg.withDefaults(store)
	m := &Manager{
		cfg: cfg, log: cfg.Logger.Named("cluster"), time: defaultTiming(), store: store, peers: peers, moved: new(peer.Redirects),
		http: &httpClient{network: cfg.Network, tls: cfg.ClientTLS, rt: cfg.HTTP}, made: time.Now(), changeMu: make(chanMutex, 1), changed: make(chan struct{}, 1),
	}
	m.notices = newNotices(m.log, m.time.repeat)
	m.members = func() (map[string]*record.Member, error) { return memberRecords(store) }
	m.broken = m.open()
	return m
}

// open reads cluster-state.json and checks the join addresses.
func (m *Manager) open() error {
	var err error
	m.votes, err = openVotes(m.cfg.DataDir)
	if errors.Is(err, statefile.ErrDamaged) && m.store.HasState() {
		// The votes in it do not matter any more once the node is in a cluster.
		m.log.Warn("replacing a damaged file: it is only needed before the node is in a cluster", "error", err)
		err = nil
	}
	if err != nil {
		return err
	}
	for _, a := range m.cfg.Join {
		if _, err := baseURL(a); err != nil {
			return err
		}
	}
	return nil
}

// Run brings the node into a cluster and does the background work until ctx ends; then it returns
// nil. It returns an error only if the node can never work with its configuration and data. A
// removed node keeps running, so that it can report its state; see Removed.
func (m *Manager) Run(ctx context.Context) error {
	if m.broken != nil {
		return m.broken
	}
	work, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	wg.Go(func() { m.reconcileLoop(work) })
	if err := m.enter(ctx); err != nil {
		if ctx.Err() != nil {
			return nil
		}
		return err
	}
	wg.Go(func() { m.checkJoinAddresses(work) })
	m.announceLoop(ctx)
	return nil
}

// beginChange starts a change of membership; there is only one at a time. The function that it
// returns ends the change and wakes reconcileLoop.
func (m *Manager) beginChange() (done func()) {
	m.changeMu.Lock()
	return func() {
		m.changeMu.Unlock()
		select {
		case m.changed <- struct{}{}:
		default:
		}
	}
}
