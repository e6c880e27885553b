package kv

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"strconv"
	"strings"
	"time"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/fair"
	"github.com/neogan74/konsul/internal/persistence/history"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/service/admission"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/permission"
	"github.com/neogan74/konsul/service/request"
)

// The default and the highest number of changes on a page of a Log.
const (
	DefaultLogLimit = 100
	MaxLogLimit     = 1000
)

// LogOptions selects changes of keys.
type LogOptions struct {
	Prefix []byte
	// Since omits the changes up to this point, which may be before the history; zero = none.
	Since wire.Point
	// After is Log.Next of the previous page, or a LogCursor; empty = start at the newest change.
	After string
	// Limit is the most changes on the page, up to MaxLogLimit; 0 = DefaultLogLimit. A page ends
	// earlier if its changes have written very large values.
	Limit int
	// PerIndex is the most changes of one index on the page; 0 = no limit. See LogEntry.Omitted.
	PerIndex int
	// SkipRoutine omits the normal use of counters, locks and keys with a TTL; see keys.IsRoutine.
	SkipRoutine bool
}

// LogEntry is one change of a key.
type LogEntry struct {
	Index uint64
	// Time, Author and Message are as in Version.
	Time    time.Time
	Author  string
	Message string
	// Kind is wire.KeyCreated, wire.KeyUpdated or wire.KeyDeleted.
	Kind string
	Key  []byte
	// BeforeHistory is set if only the record is known that the change wrote. It has no undo.
	BeforeHistory bool
	// Omitted counts the changes of the same index after this one that LogOptions.PerIndex has left
	// out. It counts only keys that the caller may read. Log.Next skips them too.
	Omitted int
	// LastOmitted is the highest key of those changes.
	LastOmitted []byte
}

// Log is a page of changes: the newest index first, and the keys of one index in byte order.
type Log struct {
	Changes []LogEntry
	// Next is the LogOptions.After of the next page; empty = this page is the last.
	Next string
	// Oldest is the index after which this node has all changes with the prefix, and OldestTime its
	// time, if that is known. Up to Oldest the log may lack changes, above all those of busy keys.
	Oldest     uint64
	OldestTime time.Time
	// Incomplete reports that the page reaches back to Oldest, so that it may lack changes.
	Incomplete bool
}

// LogCursor returns the LogOptions.After that continues after the change of a key at an index.
// Without a key it continues after all changes of the index.
func LogCursor(index uint64, key []byte) string {
	cursor := strconv.FormatUint(index, 10)
	if len(key) == 0 {
		return cursor
	}
	return cursor + "." + base64.RawURLEncoding.EncodeToString(key)
}

func parseLogCursor(cursor string) (history.LogPosition, error) {
	if cursor == "" {
		return history.LogPosition{}, nil
	}
	number, encoded, _ := strings.Cut(cursor, ".")
	index, indexErr := strconv.ParseUint(number, 10, 64)
	key, keyErr := base64.RawURLEncoding.DecodeString(encoded)
	if indexErr != nil || keyErr != nil || index == 0 || len(key) > keys.MaxKeyLen {
		return history.LogPosition{}, apierror.BadRequest("after must be an index, or the value of next in the previous page")
	}
	return history.LogPosition{Index: index, Key: key}, nil
}

// Log returns the newest changes of the keys that the caller may read, up to the state that read
// selects; it never blocks. The caller needs read permission on at least one name with the prefix.
// The search fails if it takes longer than the read timeout.
func (k *KV) Log(ctx context.Context, c *request.Caller, read request.ReadOptions, o LogOptions) (Log, error) {
	after, err := parseLogCursor(o.After)
	if err := cmp.Or(err, apierror.CheckPrefix("prefix", o.Prefix)); err != nil {
		return Log{}, err
	}
	if read.Wait > 0 {
		return Log{}, apierror.BadRequest("a list of changes cannot wait for a change: omit the index, or use a watch")
	}
	if err := request.Require(c, permission.OnEach(acl.Read, acl.Keys).For(o.Prefix)); err != nil {
		return Log{}, err
	}
	// The previous page may come from a node that is ahead. A stale read would then skip changes.
	if after.Index > k.backend.Published() {
		read.Stale = false
	}
	v, _, err := k.backend.Read(ctx, c, read)
	if err != nil {
		return Log{}, err
	}
	defer v.Close()
	since, sinceTime, err := resolveSince(v, o.Since)
	if err != nil {
		return Log{}, err
	}
	limit := min(cmp.Or(o.Limit, DefaultLogLimit), MaxLogLimit)
	page, err := k.scanLog(ctx, c, v, history.LogOptions{
		Prefix: o.Prefix, Since: since, After: after,
		Limit: limit, PerIndex: o.PerIndex, SkipRoutine: o.SkipRoutine,
	})
	if err != nil {
		return Log{}, err
	}
	log := logOf(page, sinceTime)
	reachesOldest := log.Next == "" || log.Changes[len(log.Changes)-1].Index <= log.Oldest
	log.Incomplete = since < log.Oldest && reachesOldest
	return log, nil
}

// resolveSince returns the index of a point, or its time if that is before the history.
func resolveSince(v request.View, p wire.Point) (uint64, time.Time, error) {
	if !p.IsTime() {
		return p.Index, time.Time{}, nil
	}
	t := p.TimeAt(time.Now())
	index, err := v.IndexAt(t)
	if errors.Is(err, mvcc.ErrCompacted) {
		return 0, t, nil
	}
	return index, time.Time{}, err
}

// scanLog reads a page without the request's turn, so that long scans do not delay other reads.
func (k *KV) scanLog(ctx context.Context, c *request.Caller, v request.View, o history.LogOptions) (history.LogPage, error) {
	c.Ticket().EndTurn()
	ctx, cancel := context.WithTimeout(fair.NewContext(ctx, c.Owner()), k.backend.Config().ReadTimeout)
	defer cancel()
	page, err := v.Log(ctx, o)
	if errors.Is(err, context.DeadlineExceeded) {
		return page, apierror.Overloaded("the search for changes took too long: use a longer prefix, or a recent time for since")
	}
	if err != nil {
		return page, err
	}
	size := 0
	for _, e := range page.Entries {
		size += entrySize + len(e.Key) + len(e.Author) + len(e.Message)
	}
	_ = c.Ticket().Take(admission.Source, size) // never fails
	return page, request.TakeTurnUnlessWrite(c)
}

// logOf converts a page. If since is not zero, the log ends before the first change that is not
// later.
func logOf(page history.LogPage, since time.Time) Log {
	log := Log{Oldest: page.Oldest, OldestTime: record.WallTime(page.OldestTime)}
	tooOld := func(e history.LogEntry) bool { return !since.IsZero() && !record.WallTime(e.Time).After(since) }
	for _, e := range page.Entries {
		if tooOld(e) {
			return log
		}
		log.Changes = append(log.Changes, LogEntry{
			Index: e.Index, Time: record.WallTime(e.Time), Author: e.Author, Kind: logKind(e), Key: e.Key,
			Message: e.Message, Omitted: e.Omitted, LastOmitted: e.LastOmitted, BeforeHistory: e.BeforeHistory,
		})
	}
	if page.Following == nil || tooOld(*page.Following) {
		return log
	}
	last := page.Entries[len(page.Entries)-1]
	if page.Following.Index != last.Index {
		last.Key = nil // the next page need not scan this index again
	}
	log.Next = LogCursor(last.Index, last.Key)
	return log
}

func logKind(e history.LogEntry) string {
	switch {
	case e.Deleted:
		return wire.KeyDeleted
	case e.Created:
		return wire.KeyCreated
	}
	return wire.KeyUpdated
}
