package watches

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/kv"
	"github.com/neogan74/konsul/service/request"
)

// pageKeys is the number of keys that a watch reads from one view, as in the largest page of a
// list.
const pageKeys = 10_000

// errPermissionsChanged means that keys may have become readable or hidden without an event.
var errPermissionsChanged = apierror.New("reset", "the permissions of the token have changed: read the keys again")

// StateOptions are for a watch that keeps its client's copy of a prefix correct. If the client has
// a copy that the changes can continue, the watch sends only the changes. Otherwise it first sends
// the state: all keys of the prefix at one index.
type StateOptions struct {
	// LastID is the last Watch.ID that the client has received; "" = none. If the changes cannot
	// continue after it, or it is malformed, the client gets a new state.
	LastID string
	// Stale and MaxStale are those of request.ReadOptions. They apply only without LastID, because
	// a stale state could be older than the client's copy.
	Stale    bool
	MaxStale time.Duration
}

// state describes the copy that a client has, or is about to get.
type state struct {
	// permissions is the digest of the permissions that have selected its keys.
	permissions string
	// scope is a hash of all that must stay the same for changes to continue the copy: the cluster,
	// the prefix and the permissions. It is a part of each id, because an EventSource sends nothing
	// else when it reconnects.
	scope string
	// unsent is set until the client has the keys.
	unsent bool
	stale  bool
}

// currentState returns the state of a copy that is made now.
func (w *Watch) currentState() *state {
	permissions := w.Permissions()
	sum := sha256.Sum256(fmt.Appendf(nil, "%q %q %q", w.owner.backend.ClusterID(), w.filter.Prefix, permissions))
	return &state{permissions: permissions, scope: fmt.Sprintf("%.8x", sum)}
}

// ID returns the text with which a client resumes after a complete index.
func (w *Watch) ID(index uint64) string {
	if w.state == nil {
		return strconv.FormatUint(index, 10)
	}
	return strconv.FormatUint(index, 10) + "-" + w.state.scope
}

// startWithState continues the client's copy if it can, and otherwise subscribes at a new state.
func (w *Watch) startWithState(o *StateOptions) error {
	if o.Stale && o.LastID == "" {
		return w.subscribeAtNewState(w.request, raftstore.ReadOptions{
			Consistency: raftstore.Stale,
			MaxStale:    o.MaxStale,
		})
	}
	w.state = w.currentState()
	digits, _, _ := strings.Cut(o.LastID, "-")
	index, _ := strconv.ParseUint(digits, 10, 64) // the comparison refuses a malformed id
	if o.LastID == w.ID(index) {
		err := w.startWithChanges(Options{Resume: true, From: wire.Point{Index: index}})
		if !w.MustStartOver(err) {
			return err
		}
	}
	if err := request.BeginWait(w.request, w.owner.backend, w.c); err != nil {
		return err
	}
	return w.subscribeAtNewState(w.request, raftstore.ReadOptions{})
}

// MustStartOver reports whether the watch has Options.State, and err means only that changes cannot
// continue the client's copy.
func (w *Watch) MustStartOver(err error) bool {
	// A cluster whose disks were reset to an earlier copy may lack the client's index.
	refusal, ok := errors.AsType[*apierror.Error](err)
	clientIsAhead := ok && refusal.NewestIndex != nil
	return w.state != nil && (clientIsAhead || request.ChangesUnknown(err) || errors.Is(err, errPermissionsChanged))
}

// StartOver moves the watch to the newest state, which the client must get next.
func (w *Watch) StartOver() error {
	w.closePast()
	if err := w.subscribeAtNewState(w.ctx, raftstore.ReadOptions{}); err != nil {
		return w.failure(err)
	}
	return nil
}

// subscribeAtNewState chooses the index of a new state, and subscribes to the changes after it.
func (w *Watch) subscribeAtNewState(ctx context.Context, read raftstore.ReadOptions) error {
	ctx, cancel := context.WithTimeout(ctx, w.owner.backend.Config().ReadTimeout)
	defer cancel()
	for {
		v, info, err := w.owner.node.View(ctx, read)
		if err != nil {
			return err
		}
		v.Close()
		if err := request.Recheck(w.c); err != nil {
			return err
		}
		w.state = w.currentState()
		w.state.unsent = true
		w.state.stale = read.Consistency == raftstore.Stale
		position := request.Position{
			Index:     info.Index,
			Leader:    info.Leader,
			Stale:     w.state.stale,
			Staleness: info.Staleness,
		}
		request.SetPosition(w.c, position)
		err = w.subscribe(info.Index)
		// A restore or a snapshot may have replaced the state since the view.
		if !w.MustStartOver(err) || ctx.Err() != nil {
			return err
		}
	}
}

// HasState reports whether the watch has Options.State.
func (w *Watch) HasState() bool { return w.state != nil }

// Stale reports whether the state is from a stale read. The watch must end after it: such a watch
// needs no leader, so its client could take its silence for the absence of changes.
func (w *Watch) Stale() bool { return w.state != nil && w.state.stale }

// UnsentState describes the state that the client must get from ReadState before any change. ok is
// false if there is none.
func (w *Watch) UnsentState() (about wire.WatchState, ok bool) {
	if w.state == nil || !w.state.unsent {
		return about, false
	}
	complete := w.c.Identity().AllowsBelow(acl.Keys, w.filter.Prefix, acl.Read)
	return wire.WatchState{Index: w.from, Cluster: w.owner.backend.ClusterID(), Partial: !complete}, true
}

// ReadState visits the next page of the unsent state, as a list does. after is nil at first, and
// then the last key that the client has. next is nil after the last page. Each page has its own
// view, so that a slow client keeps old versions no longer than with a list.
func (w *Watch) ReadState(after []byte, visit kv.ListFunc) (next []byte, err error) {
	next, err = w.readPage(after, visit)
	if err != nil {
		return nil, w.failure(err)
	}
	w.state.unsent = next != nil
	return next, w.Recheck()
}

func (w *Watch) readPage(after []byte, visit kv.ListFunc) (next []byte, err error) {
	ticket := w.c.Ticket()
	if err := ticket.AcquireWorker(); err != nil {
		return nil, err
	}
	defer ticket.ReleaseWorker()
	all, _, err := w.owner.node.View(w.ctx, raftstore.ReadOptions{Consistency: raftstore.Stale, At: w.from})
	if err != nil {
		return nil, err
	}
	v := request.ViewFor(w.ctx, w.c, all)
	defer v.Close()
	page := kv.ListOptions{Prefix: w.filter.Prefix, After: after, Limit: pageKeys, Values: true, Copies: 1}
	return kv.Walk(w.c, v, page, visit)
}
