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
func (r *runner) check(ctx context.Context) error {
	full, tip := r.newest()
	if tip.Name == "" {
		return nil
	}
	if full == r.checked && time.Now().Before(r.nextCheck) {
		fine, err := r.checkBriefly(ctx, full)
		if err != nil || fine {
			return err
		}
	}
	all, shared, err := r.list(ctx, "")
	reached := all.reachable()
	_, tipReached := reached[tip.state()]
	complete := all.has(full) && tipReached
	if err == nil && !complete { // a new file may be absent from a listing
		_ = sleep.For(ctx, listingLag) // if ctx ends, the listing fails
		all, shared, err = r.list(ctx, "")
		reached = all.reachable()
	}
	switch {
	case err != nil:
		return err
	case shared:
		return r.leaveTimeline(ctx)
	case tip.origin() != r.origin: // another member has begun a timeline
		r.end()
		return nil
	}
	r.forgetRemoved(all)
	err = r.verifyNewest(ctx, all, reached, full, tip)
	// The result is outdated if a full backup was saved meanwhile, or another node has taken over.
	current, _ := r.newest()
	if current != full || !r.Mine() {
		return nil
	}
	if unusable(err) {
		r.abandonChain(err)
		return nil
	}
	if err != nil {
		return fmt.Errorf("verifying the newest chain: %w", err)
	}
	if full != r.checked || time.Now().After(r.nextPrune) {
		r.nextPrune = time.Now().Add(pruneInterval)
		r.prune(ctx, all, full)
	}
	pages := len(all) / filesPerPage
	r.checked = full
	r.nextCheck = time.Now().Add(min(time.Duration(pages)*r.checkInterval(), maxCheckInterval))
	return nil
}

// checkBriefly reports whether the newest full backup exists, and no copy of the cluster has saved
// a backup in this hour. It also detects an outage while the cluster is idle.
func (r *runner) checkBriefly(ctx context.Context, full Info) (fine bool, err error) {
	found, err := r.Store.List(ctx, full.Name)
	if err != nil || len(found) == 0 {
		return false, err
	}
	_, shared, err := r.list(ctx, time.Now().UTC().Format(scheduledHour))
	return !shared, err
}

// verifyNewest verifies the chain that this runner continues, and the one that a restore would
// choose. They differ if another member has saved an increment. reached is all.reachable().
func (r *runner) verifyNewest(ctx context.Context, all Catalog, reached reachableStates, full, tip Info) error {
	if !all.has(full) {
		return &fileError{full.Name, ErrNotFound}
	}
	for _, end := range []Info{tip, all.Last()} {
		chain := reached.chain(end.state())
		if chain == nil {
			return errMissing
		}
		for _, i := range chain {
			if time.Since(r.verified[i].at) > verifyInterval {
				r.locked(func() { delete(r.verified, i) })
			}
			if err := r.verify(ctx, i); err != nil {
				return err
			}
		}
	}
	return nil
}

// verify returns the error that a restore with this node's keys would get from a file. It remembers
// the result until the file changes, unless the store or the network has failed.
func (r *runner) verify(ctx context.Context, i Info) error {
	if known, found := r.verified[i]; found {
		return known.err
	}
	err := r.read(ctx, i)
	if err != nil {
		err = &fileError{i.Name, err}
	}
	if err == nil || unusable(err) {
		r.locked(func() { r.verified[i] = verification{time.Now(), err} })
	}
	return err
}

func (s *Schedule) read(ctx context.Context, i Info) error {
	f, err := s.Store.Open(ctx, i.Name)
	if err != nil {
		return err
	}
	defer f.Close()
	var received int64
	var content io.Reader = &countingReader{r: f, n: &received}
	if s.Keys != nil {
		content, err = requireSealed(content)
		if err != nil {
			return err
		}
	}
	err = verifyContent(ctx, content, s.Keys, i)
	if err != nil && !unusable(err) && received > costlyBytes {
		return costlyError{err}
	}
	return err
}

// forgetRemoved limits the results of verify to the files of a listing.
func (r *runner) forgetRemoved(all Catalog) {
	kept := map[Info]verification{}
	for _, i := range all {
		if known, found := r.verified[i]; found {
			kept[i] = known
		}
	}
	r.locked(func() { r.verified = kept })
}

// unusable reports whether err means that this node could never restore a file.
func unusable(err error) bool {
	return damaged(err) || errors.Is(err, encryption.ErrNoKey) || errors.Is(err, encryption.ErrWrongKey) ||
		errors.Is(err, snapshot.ErrTooNew) || errors.Is(err, logformat.ErrTooOld)
}

// abandonChain reports that the newest chain cannot be restored, and makes a new one begin.
func (r *runner) abandonChain(cause error) {
	r.Log.Error("the newest chain of backups cannot be restored: a new chain begins; "+
		"find out what has changed the files or the key",
		"destination", r.Store.String(), "error", cause)
	r.locked(func() {
		r.tip = Info{}
		r.broken = fmt.Errorf("the newest chain cannot be restored, and a new one is not saved yet: %w", cause)
		r.status.RecoveryPoint = time.Time{}
		r.status.BrokenChains++
	})
	r.trigger(fullTask)
}
