// Package cluster manages the membership of a cluster: forming it, joining and leaving, votes and
// addresses. Reads and writes of data do not pass through it. See cluster/DESIGN.md.
//
// This package is not meant for other modules: its API may change in any release.
package cluster

import (
	"context"
	"errors"
	"sync"

	"github.com/neogan74/konsul/internal/disk/statefile"
	"github.com/neogan74/konsul/internal/peer"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/raftstore"
)

// Manager manages the membership of one node. Its methods may be called at any time and from any
// goroutine; Run does the background work.
type Manager struct {
	*env
	store Store
	peers caller
	// bindsIDs is set if each node can use only the id of its certificate.
	bindsIDs bool
	// broken is the error that New found and Run returns.
	broken error

	// Each part uses only parts above it, and none refers to the Manager.
	votes        *votes
	members      *memberTable
	finder       *finder
	poller       *poller
	faults       *faults
	bootstrapper *bootstrapper
	redirector   *redirector
	leader       *leader
	reconciler   *reconciler
}

// transport is a node's access to other nodes over internal/peer.
type transport struct {
	peers    caller
	forming  formingCaller
	moved    *peer.Redirects
	bindsIDs bool
}

// New returns a node's manager and registers its methods with the store's peer server. If cfg or
// cluster-state.json is invalid, Run returns the error.
func New(cfg Config, store *raftstore.Store) *Manager {
	m := newManager(cfg, store, transportOf(store))
	m.time.allow(store.MinTimeout())
	m.register(store.PeerServer())
	m.registerForming(store.PeerServer())
	return m
}

func transportOf(store *raftstore.Store) transport {
	client := store.PeerClient()
	return transport{peers: client, forming: client, moved: client.Redirects(), bindsIDs: store.BindsIDs()}
}

func newManager(cfg Config, store Store, t transport) *Manager {
	e := newEnv(cfg.withDefaults(store))
	m := &Manager{env: e, store: store, peers: t.peers, bindsIDs: t.bindsIDs}
	m.broken = m.open()

	records := func() (map[string]*record.Member, error) { return memberRecords(store) }
	m.members = &memberTable{store: store, votes: m.votes, records: records}
	m.finder = newFinder(e, t.forming)
	m.poller = &poller{env: e, store: store, peers: t.peers}
	m.faults = &faults{env: e, store: store, finder: m.finder}
	m.bootstrapper = &bootstrapper{env: e, store: store, votes: m.votes, finder: m.finder, faults: m.faults}
	m.redirector = &redirector{env: e, store: store, members: m.members, poller: m.poller, moved: t.moved}

	changes := newChangeLock()
	m.leader = &leader{
		env: e, store: store, members: m.members, poller: m.poller, changes: changes,
		peers: t.peers, moved: t.moved, bindsIDs: t.bindsIDs,
	}
	m.reconciler = &reconciler{
		env: e, store: store, members: m.members, poller: m.poller, changes: changes,
		formats: knownFormats{},
	}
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
	wg.Go(func() { m.reconciler.run(work) })
	if err := m.enter(ctx); err != nil {
		if ctx.Err() != nil {
			return nil
		}
		return err
	}
	wg.Go(func() { m.faults.checkJoinAddresses(work) })
	m.announceLoop(ctx)
	return nil
}
