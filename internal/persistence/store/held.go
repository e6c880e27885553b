package store

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/neogan74/konsul/internal/disk/statefile"
	"github.com/neogan74/konsul/internal/failpoint"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/snapshot"
)

// heldFile marks an engine directory that stays although it is not live. It has a Held.
const (
	heldFile   = "held.json"
	heldFormat = 1
)

// Held is a state that a restore has replaced. Its Dir stays, also across a crash, until Remove.
// One goroutine at a time may call its methods.
type Held struct {
	// Restore is the index of the state that has replaced it.
	Restore uint64 `json:"restore"`
	// Header describes the state. Its counts are estimates.
	Header snapshot.Header `json:"header"`

	store *Store
	name  string
	dir   *Dir // with a reference; nil if it is from before the start
}

type heldList struct {
	mu  sync.Mutex
	all []*Held

	unreadable []*Held // constant after the start
}

// Hold makes the live Dir outlast the Replace that must follow. h describes its published state,
// which is durable on return. A repetition changes nothing.
func (s *Store) Hold(ctx context.Context, restore uint64, h snapshot.Header) error {
	d, err := s.acquire()
	if err != nil {
		return err
	}
	defer d.Release()
	if d.held.Load() {
		return nil
	}
	held := &Held{Restore: restore, Header: h, store: s, name: d.name, dir: d}
	if d.path != "" {
		if err := d.MakeDurable(ctx, h.Index); err != nil {
			return err
		}
		if err := statefile.Write(filepath.Join(d.path, heldFile), heldFormat, held); err != nil {
			return err
		}
	}
	d.Retain()
	d.held.Store(true)
	s.held.mu.Lock()
	defer s.held.mu.Unlock()
	s.held.all = append(s.held.all, held)
	return nil
}

// Held returns the states that are held.
func (s *Store) Held() []*Held {
	s.held.mu.Lock()
	defer s.held.mu.Unlock()
	return slices.Clone(s.held.all)
}

// UnreadableHeld returns the held states whose mark could not be read at the start. They have no
// Restore and no Header, and can only be removed.
func (s *Store) UnreadableHeld() []*Held { return s.held.unreadable }

// loadHeld reports whether the engine directory name, which is not live, is held.
func (s *Store) loadHeld(name string) (bool, error) {
	held := &Held{store: s, name: name}
	found, err := statefile.Read(filepath.Join(s.root, name, heldFile), heldFormat, held)
	if errors.Is(err, statefile.ErrDamaged) {
		s.log.Error("the data that a restore has replaced is lost on this node", "error", err)
		return false, nil
	}
	if errors.As(err, new(*fs.PathError)) { // a later start may be able to read it
		s.log.Error("cannot read the data that a restore has replaced; skipping it", "error", err)
		s.held.unreadable = append(s.held.unreadable, held)
		return true, nil
	}
	if err != nil || !found {
		return false, err
	}
	s.held.all = append(s.held.all, held)
	return true, nil
}

// closeHeld releases the Dirs that are held. Their files stay.
func (s *Store) closeHeld() {
	for _, h := range s.Held() {
		if h.dir != nil {
			h.dir.Release()
		}
	}
}

// unmark removes the heldFile of an engine directory, if it has one.
func (s *Store) unmark(name string) error {
	if s.opts.InMemory {
		return nil
	}
	if err := os.Remove(filepath.Join(s.root, name, heldFile)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// Backup writes the state to w as a full backup, without the pieces of the restore that has
// replaced it. After ErrCorrupt no later call succeeds.
func (h *Held) Backup(ctx context.Context, w io.Writer) (snapshot.Header, snapshot.Footer, error) {
	header := h.Header
	d, err := h.open()
	if err != nil {
		return header, snapshot.Footer{}, err
	}
	defer d.Release()
	state := d.Read(header.Index)
	defer state.Close()
	header.Keys, err = h.count(ctx, &state, keys.KVPrefix)
	if err == nil {
		header.Services, err = h.count(ctx, &state, keys.ServicePrefix)
	}
	if err != nil {
		return header, snapshot.Footer{}, err
	}
	out, err := snapshot.NewWriter(w, header)
	if err != nil {
		return header, snapshot.Footer{}, err
	}
	err = state.Each(ctx, func(key, value []byte, version uint64) error {
		if keys.OfRestore(key) {
			return nil
		}
		return out.Write(snapshot.Record{Key: key, Value: value, Version: version})
	})
	if err != nil {
		return header, snapshot.Footer{}, err
	}
	footer, err := out.Close()
	return header, footer, err
}

func (h *Held) count(ctx context.Context, state *Reader, prefix string) (n uint64, err error) {
	err = state.Scan([]byte(prefix), nil, false, func(_, _ []byte, _ uint64) error {
		n++
		return h.store.interrupted(ctx)
	})
	return n, err
}

// open returns the Dir with a reference.
func (h *Held) open() (*Dir, error) {
	if h.dir != nil {
		if !h.dir.Retain() {
			return nil, ErrClosed
		}
		return h.dir, nil
	}
	d := h.store.closedDir(h.name)
	d.held.Store(true)
	d.superseded.Store(true) // so damage in it does not stop the node
	if err := d.open(true); err != nil {
		return nil, err
	}
	if d.DurableIndex() < h.Header.Index { // a power cut has interrupted its removal
		d.Release()
		return nil, fmt.Errorf("%w: %s lacks index %d", ErrCorrupt, d.path, h.Header.Index)
	}
	return d, nil
}

// Path returns the directory of the state.
func (h *Held) Path() string { return filepath.Join(h.store.root, h.name) }

// Remove ends the hold. The files go with the last reader of the Dir.
func (h *Held) Remove() error {
	s := h.store
	if err := s.unmark(h.name); err != nil {
		return err
	}
	failpoint.Hit("held.after-unmark")
	s.held.mu.Lock()
	s.held.all = slices.DeleteFunc(s.held.all, func(other *Held) bool { return other == h })
	s.held.mu.Unlock()
	if h.dir == nil {
		return os.RemoveAll(h.Path())
	}
	h.dir.held.Store(false)
	h.dir.Release()
	return nil
}
