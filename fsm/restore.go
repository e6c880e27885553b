package fsm

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/hashicorp/raft"

	"github.com/neogan74/konsul/internal/failpoint"
	"github.com/neogan74/konsul/internal/persistence/store"
	"github.com/neogan74/konsul/internal/snapshot"
)

// Indexed is implemented by the reader given to Restore, or by one that it
// wraps, if the snapshot store knows the Raft index of the snapshot. It is above
// the index in the header if a backup was restored into a running cluster, or if
// the last entries had no effect on the state.
type Indexed interface{ SnapshotIndex() uint64 }

// received is a draft with the state of a leader's snapshot.
type received struct {
	header snapshot.Header
	draft  *store.Draft
}

// Receive builds a draft from a leader's snapshot while that arrives, so that its Restore only has
// to switch. It reports whether that has succeeded; if not, a part of src may be unread. Call
// DiscardReceived when Raft is done with the snapshot.
func (f *FSM) Receive(src snapshot.Source) bool {
	f.DiscardReceived()
	if f.committing.Load() != nil {
		return false // it is probably the fast-forward, whose state the COMMIT is building
	}
	draft, err := f.db.Store().NewDraft(f.ctx, src)
	if err != nil {
		f.log.Debug("cannot build an engine while the snapshot arrives", "error", err)
		return false
	}
	f.received.Store(&received{src.Header(), draft})
	return true
}

// DiscardReceived removes the draft of Receive, unless Restore has used it.
func (f *FSM) DiscardReceived() {
	if r := f.received.Swap(nil); r != nil {
		r.draft.Discard()
	}
}

// Restore replaces the complete state by a snapshot, which it reads only if Receive has not. A
// crash leaves the old state or the new one. A failure ends the process, because Raft would apply
// later entries to the wrong state, unless the node stops anyway.
// Subscriptions from before the snapshot end with ErrGap, or with ErrReset if they miss a restore.
func (f *FSM) Restore(rc io.ReadCloser) error {
	start := time.Now()
	header, err := f.replace(rc)
	if err != nil {
		err = fmt.Errorf("restoring snapshot: %w", err)
		if f.ctx.Err() != nil { // the node stops: the next start restores the snapshot
			return err
		}
		f.die(err)
	}
	f.metrics.restored(time.Since(start))
	f.log.Info("restored snapshot", "index", header.Index, "keys", header.Keys, "duration", time.Since(start))
	return nil
}

func (f *FSM) replace(rc io.ReadCloser) (snapshot.Header, error) {
	defer rc.Close() // it was only read
	f.mu.Lock()
	defer f.mu.Unlock()
	in := bufio.NewReaderSize(rc, snapshot.MaxHeaderBytes)
	if header, ok := f.isCurrent(in); ok {
		failpoint.Hit("restore.jump-stored")
		index, _ := snapshotIndex(rc)
		f.SetSnapshotIndex(max(index, header.Index), time.Unix(0, header.CreatedAt))
		return header, nil
	}
	f.hub.Suspend()
	header, _ := snapshot.PeekHeader(in) // Replace returns the error
	err := f.replaceEngine(header, func() (err error) {
		if r := f.received.Swap(nil); r != nil {
			if r.header == header {
				return f.db.SwitchTo(f.ctx, r.draft, header)
			}
			r.draft.Discard()
		}
		header, err = f.db.Replace(f.ctx, in)
		return err
	})
	if err != nil {
		return header, err
	}
	f.db.Store().SetCounts(header.Index, store.Counts{Keys: header.Keys, Services: header.Services})
	f.applied = header.Index
	at := header.Index
	if index, ok := snapshotIndex(rc); ok && index > at {
		at = index
		f.db.Publish(at)
	}
	if err := errors.Join(f.loadRestoreIndex(), f.loadFormat(), f.startClock()); err != nil {
		return header, err
	}
	f.hub.Reset(f.RestoreIndex())
	f.hub.Resume(at)
	f.SetSnapshotIndex(at, time.Unix(0, header.CreatedAt)) // Raft has made the snapshot durable already
	return header, nil
}

// replaceEngine calls replace, which replaces the engine's state by that of h. The registry and
// the tokens in memory follow the engine, whether replace succeeds or not.
func (f *FSM) replaceEngine(h snapshot.Header, replace func() error) error {
	f.acl.expect(h.Index)
	err := f.registry.Replace(replace)
	f.changed = f.db.Published()
	f.stateBytes.Store(f.db.Store().DataBytes())
	return errors.Join(err, f.acl.load(h.CreatedAt))
}

// snapshotIndex looks for Indexed behind the wrappers that Raft puts around the
// reader.
func snapshotIndex(rc io.ReadCloser) (uint64, bool) {
	for {
		if ix, ok := rc.(Indexed); ok {
			return ix.SnapshotIndex(), true
		}
		w, ok := rc.(raft.ReadCloserWrapper)
		if !ok {
			return 0, false
		}
		rc = w.WrappedReadCloser()
	}
}
