package registry

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/neogan74/konsul/internal/failpoint"
	"github.com/neogan74/konsul/internal/fair"
	"github.com/neogan74/konsul/internal/persistence/history"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
)

// Follower keeps the State of an engine's published index. The state machine calls Apply, Notify
// and Replace from one goroutine. Any goroutine may call the other methods.
type Follower struct {
	db *mvcc.DB
	w  writer

	states atomic.Pointer[states]
	// replacing is held while the engine is replaced and its state is loaded.
	replacing failpoint.Mutex
	// loading has a reservation while a reader has a large State of the past, which may take as
	// much memory as the present one.
	loading *fair.Pool
	waiting atomic.Int32 // the readers that wait for loading
	// written estimates the memory that all changes have allocated, in bytes.
	written atomic.Int64
}

// states has the newest State and its predecessor. The engine publishes the index of the newest a
// moment after Apply has made it, so readers need both.
type states struct {
	newest, previous *State
	// first is the index of the first change that newest has and previous does not. Neither is
	// valid from there to the index of newest.
	first uint64
	// until is the first index that newest is not valid for during a Replace; 0 otherwise.
	until uint64
}

// at returns the state at an index that the engine has published; nil if it is not known.
func (s *states) at(index uint64) *State {
	switch {
	case s.newest == nil, s.until != 0 && index >= s.until:
		return nil
	case s.newest.index <= index:
		return s.newest
	case s.previous != nil && s.previous.index <= index && index < s.first:
		return s.previous
	}
	return nil
}

// Follow loads the state of an engine.
func Follow(db *mvcc.DB) (*Follower, error) {
	f := &Follower{db: db, loading: fair.NewPool(1)}
	return f, f.load()
}

func (f *Follower) load() error {
	v, err := f.db.View()
	if err != nil {
		return fmt.Errorf("reading the registry: %w", err)
	}
	defer v.Close()
	state, err := Load(v, "")
	if err != nil {
		return err
	}
	f.w = writer{State: state}
	f.states.Store(&states{newest: f.copy()})
	return nil
}

// Apply makes the next state from the changes of a batch. Call it before the engine publishes them,
// and Notify afterwards. It ignores changes that were published before.
func (f *Follower) Apply(changes []history.Change) error {
	published := f.db.Published()
	isNew := func(c history.Change) bool { return c.Index > published && concerns(c.Key) }
	first := slices.IndexFunc(changes, isNew)
	if first < 0 {
		return nil
	}
	f.w.base = f.w.index
	for _, c := range changes {
		if !isNew(c) {
			continue
		}
		if c.Deleted != (c.Value == nil) {
			return fmt.Errorf("following the registry: the change of %q at %d has no record", c.Key, c.Index)
		}
		f.w.index = c.Index
		f.written.Add(changeCost + 2*int64(len(c.Value)))
		if err := f.w.set(c.Key, c.Value); err != nil {
			return fmt.Errorf("following the registry: %w", err)
		}
	}
	f.states.Store(&states{newest: f.copy(), previous: f.states.Load().newest, first: changes[first].Index})
	return nil
}

// copy returns the writer's state for readers.
func (f *Follower) copy() *State {
	s := f.w.copy()
	s.follower = f
	s.written = f.written.Load()
	return s
}

const (
	// changeCost estimates the bytes of the tree nodes that one change copies.
	changeCost = 1 << 10
	// maxRetained is how many bytes of later changes make a state outdated.
	maxRetained = 64 << 20
)

// Outdated reports whether a reader should release s, because newer states share too little with
// it. All states that are not outdated take at most about maxRetained bytes more than one.
func (s *State) Outdated() bool {
	if s.follower == nil || s.past {
		return false
	}
	select {
	case <-s.replaced:
		return true
	default:
		return s.follower.written.Load()-s.written > maxRetained
	}
}

// Contended reports whether s is a large state of the past, and another reader waits to load one.
func (s *State) Contended() bool { return s.past && s.follower.waiting.Load() > 0 }

// Notify wakes the readers that wait for a change that Apply has made.
func (f *Follower) Notify() {
	for _, changed := range f.w.ended {
		close(changed)
	}
	f.w.ended = nil
}

// Replace calls replace, which replaces the engine's state, and then loads the new state.
func (f *Follower) Replace(replace func() error) error {
	f.replacing.Lock()
	defer f.replacing.Unlock()
	old := *f.states.Load()
	f.states.Store(&states{newest: old.newest, previous: old.previous, first: old.first, until: f.db.Published() + 1})
	if err := replace(); err != nil {
		f.states.Store(&old)
		return err
	}
	defer close(f.w.replaced)
	// Free the memory of the old state for the new one.
	old = states{}
	f.w = writer{}
	f.states.Store(&states{})
	return f.load()
}

// StateView is a view of the engine together with the State at its index.
type StateView struct {
	View
	f     *Follower
	state *State // nil: it must be loaded
	// loaded is the view's reservation of Follower.loading; nil = none.
	loaded *fair.Reservation
}

// At returns v together with its State. Closing the result closes v.
func (f *Follower) At(v *mvcc.View) *StateView {
	return &StateView{View: View{v}, f: f, state: f.states.Load().at(v.Index())}
}

// Newest is At for a view of the published state. If later entries have replaced the State of that
// index already, it closes v and opens a newer view.
func (f *Follower) Newest(v *mvcc.View) (_ *StateView, err error) {
	s := f.At(v)
	if s.state != nil {
		return s, nil
	}
	// During a Replace this waits for the new state.
	f.replacing.Lock()
	defer f.replacing.Unlock()
	for s.state == nil && f.states.Load().newest != nil {
		v.Close()
		v, err = f.db.View()
		if err != nil {
			return nil, err
		}
		s = f.At(v)
	}
	return s, nil
}

// Latest returns the newest State, whose index may not be published yet. Unlike Open it never
// waits: it returns nil while Replace loads a state.
func (f *Follower) Latest() *State { return f.states.Load().newest }

// Open returns a view of the published state.
func (f *Follower) Open() (*StateView, error) {
	v, err := f.db.View()
	if err != nil {
		return nil, err
	}
	return f.Newest(v)
}

// smallPast is the size of the stored records from which a state of the past is large, in bytes.
const smallPast = 64 << 10

// State returns the state at the view's index. For the present that costs nothing. The past is
// loaded from the engine: only one service if service is not empty (see Load). A large state of the
// past first waits until no other view has one, or until ctx ends. The tenants of the contexts that
// wait take turns.
func (s *StateView) State(ctx context.Context, service string) (*State, error) {
	if s.state != nil {
		return s.state, nil
	}
	w := &writer{State: newState(s.Index())}
	size := 0
	err := w.load(s.View.View, service, func(stored, value []byte) error {
		size += len(stored) + len(value)
		if size > smallPast && s.loaded == nil {
			s.f.waiting.Add(1)
			defer s.f.waiting.Add(-1)
			reservation := &fair.Reservation{Tenant: fair.FromContext(ctx)}
			if err := s.f.loading.Wait(ctx, reservation); err != nil {
				return fmt.Errorf("waiting for another large read of the past: %w", err)
			}
			s.loaded = reservation
			w.follower = s.f
			w.past = true
		}
		return w.set(stored, value)
	})
	if err == nil && service == "" {
		s.state = w.State
	}
	return w.State, err
}

// Close releases the view. It may be called more than once.
func (s *StateView) Close() {
	s.View.Close()
	if s.loaded != nil {
		s.f.loading.Release(s.loaded)
		s.loaded = nil
	}
}
