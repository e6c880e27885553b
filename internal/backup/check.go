package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/neogan74/konsul/internal/clock/sleep"
	"github.com/neogan74/konsul/internal/logformat"
	"github.com/neogan74/konsul/internal/security/encryption"
	"github.com/neogan74/konsul/internal/snapshot"
)

const (
	// filesPerPage is the number of files that a bucket lists in one response.
	filesPerPage = 1000
	// listingLag is how long a new file may be absent from listings before it counts as missing.
	listingLag = 5 * time.Second
	// maxCheckInterval bounds the time between two complete checks.
	maxCheckInterval = time.Hour
	// verifyInterval is the time after which an unchanged file of the newest chain is read again.
	verifyInterval = 24 * time.Hour
)

var errMissing = fmt.Errorf("%w: a file of the chain is missing", ErrNotFound)

// verification is the result of reading a file to its end.
type verification struct {
	at  time.Time
	err error // why a restore cannot use the file; nil if it can
}

// check finds out whether a restore of the newest state would work, and applies the retention if it
// would. Otherwise a new chain begins.
//
// A week of increments takes 60 requests to list. So a complete check is followed by one short
// check for each page of its listing.
func (t *turn) check(ctx context.Context) error {
	full, tip := t.newest()
	if tip.Name == "" {
		return nil
	}
	if full == t.checked && time.Now().Before(t.nextCheck) {
		fine, err := t.checkBriefly(ctx, full)
		if err != nil || fine {
			return err
		}
	}
	all, shared, err := t.list(ctx, "")
	reached := all.reachable()
	_, tipReached := reached[tip.state()]
	complete := all.has(full) && tipReached
	if err == nil && !complete { // a new file may be absent from a listing
		_ = sleep.For(ctx, listingLag) // if ctx ends, the listing fails
		all, shared, err = t.list(ctx, "")
		reached = all.reachable()
	}
	switch {
	case err != nil:
		return err
	case shared:
		return t.leaveTimeline(ctx)
	case tip.origin() != t.origin: // another member has begun a timeline
		t.end()
		return nil
	}
	t.forgetRemoved(all)
	err = t.verifyNewest(ctx, all, reached, full, tip)
	// The result is outdated if a full backup was saved meanwhile, or another node has taken over.
	current, _ := t.newest()
	if current != full || !t.Mine() {
		return nil
	}
	if unusable(err) {
		t.abandonChain(err)
		return nil
	}
	if err != nil {
		return fmt.Errorf("verifying the newest chain: %w", err)
	}
	if full != t.checked || time.Now().After(t.nextPrune) {
		t.nextPrune = time.Now().Add(pruneInterval)
		t.prune(ctx, all, full)
	}
	pages := len(all) / filesPerPage
	t.checked = full
	t.nextCheck = time.Now().Add(min(time.Duration(pages)*t.checkInterval(), maxCheckInterval))
	return nil
}

// checkBriefly reports whether the newest full backup exists, and no copy of the cluster has saved
// a backup in this hour. It also detects an outage while the cluster is idle.
func (t *turn) checkBriefly(ctx context.Context, full Info) (fine bool, err error) {
	found, err := t.Store.List(ctx, full.Name)
	if err != nil || len(found) == 0 {
		return false, err
	}
	_, shared, err := t.list(ctx, time.Now().UTC().Format(scheduledHour))
	return !shared, err
}

// verifyNewest verifies the chain that this turn continues, and the one that a restore would
// choose. They differ if another member has saved an increment. reached is all.reachable().
func (t *turn) verifyNewest(ctx context.Context, all Catalog, reached reachableStates, full, tip Info) error {
	if !all.has(full) {
		return &fileError{full.Name, ErrNotFound}
	}
	for _, end := range []Info{tip, all.Last()} {
		chain := reached.chain(end.state())
		if chain == nil {
			return errMissing
		}
		for _, i := range chain {
			if time.Since(t.verified[i].at) > verifyInterval {
				delete(t.verified, i)
			}
			if err := t.verify(ctx, i); err != nil {
				return err
			}
		}
	}
	return nil
}

// verify returns the error that a restore with this node's keys would get from a file. It remembers
// the result until the file changes, unless the store or the network has failed.
func (t *turn) verify(ctx context.Context, i Info) error {
	if known, found := t.verified[i]; found {
		return known.err
	}
	err := t.read(ctx, i)
	if err != nil {
		err = &fileError{i.Name, err}
	}
	if err == nil || unusable(err) {
		t.verified[i] = verification{time.Now(), err}
	}
	return err
}

func (t *turn) read(ctx context.Context, i Info) error {
	f, err := t.Store.Open(ctx, i.Name)
	if err != nil {
		return err
	}
	defer f.Close()
	var r io.Reader = f
	if t.Keys != nil {
		r, err = requireSealed(r)
		if err != nil {
			return err
		}
	}
	return verifyContent(ctx, r, t.Keys, i)
}

// forgetRemoved limits the results of verify to the files of a listing.
func (t *turn) forgetRemoved(all Catalog) {
	kept := map[Info]verification{}
	for _, i := range all {
		if known, found := t.verified[i]; found {
			kept[i] = known
		}
	}
	t.verified = kept
}

// unusable reports whether err means that this node could never restore a file.
func unusable(err error) bool {
	return damaged(err) || errors.Is(err, encryption.ErrNoKey) || errors.Is(err, encryption.ErrWrongKey) ||
		errors.Is(err, snapshot.ErrTooNew) || errors.Is(err, logformat.ErrTooOld)
}

// abandonChain reports that the newest chain cannot be restored, and makes a new one begin.
func (t *turn) abandonChain(cause error) {
	t.Log.Error("the newest chain of backups cannot be restored: a new chain begins; find out what has changed the files or the key",
		"destination", t.Store.String(), "error", cause)
	t.locked(func() {
		t.tip = Info{}
		t.broken = fmt.Errorf("the newest chain cannot be restored, and a new one is not saved yet: %w", cause)
		t.status.RecoveryPoint = time.Time{}
		t.status.BrokenChains++
	})
	t.trigger(fullTask)
}
