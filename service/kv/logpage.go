package kv

import (
	"bytes"
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/persistence/history"
	"github.com/neogan74/konsul/internal/persistence/record"
)

const (
	// foldedPerPage ends a page after this many entries that were folded or omitted. It bounds the
	// memory of a busyFinder, and the work for each refresh of the console.
	foldedPerPage = 200_000
	// lookaheadBytes bounds the changes that are read to decide whether a newer one is busy.
	lookaheadBytes = 4 << 20
	// changeBytes and logEntryBytes estimate memory, besides that of keys and messages.
	changeBytes   = 256
	logEntryBytes = 160
)

// change is what LogOptions.Limit counts: the entries of one index, or one entry without PerIndex.
type change struct {
	entries []LogEntry
	keys    int // including the omitted ones
	size    int // in bytes, including the omitted entries
	// series has the series of each key. It is nil if the change is never folded.
	series []*series
}

// logPage builds a page from the entries of a scan. It filters, groups and folds them.
type logPage struct {
	LogOptions
	since time.Time
	// open is the change that is being read. It then waits in queue until older changes have shown
	// whether it is busy.
	open   change
	queue  []change
	queued int // bytes
	busy   *busyFinder

	entries             []LogEntry
	size, shown, folded int
	// last is the position of the last change that was shown or folded.
	last history.LogPosition
	// more is set if a change did not fit.
	more bool
}

// newLogPage returns an empty page. If since is not zero, the page ends before the first change
// that is not later.
func newLogPage(o LogOptions, since time.Time) *logPage {
	o.Limit = min(cmp.Or(o.Limit, DefaultLogLimit), MaxLogLimit)
	return &logPage{LogOptions: o, since: since, busy: newBusyFinder()}
}

// add takes the next entry of the scan, and reports whether the page needs more.
func (p *logPage) add(found history.LogEntry) bool {
	e := logEntryOf(found)
	if !p.since.IsZero() && !e.Time.After(p.since) {
		return false
	}
	if !p.selects(e) {
		return true
	}
	if len(p.open.entries) > 0 && (p.PerIndex == 0 || e.Index != p.open.entries[0].Index) {
		p.enqueue()
		for len(p.queue) > 0 && !p.more && (p.queued > lookaheadBytes || p.queue[0].isDecided(e.Time)) {
			p.dequeue()
		}
	}
	if !p.Fold && p.isFull() {
		p.endBefore(e.Index)
	}
	p.extend(e)
	return !p.more
}

func (p *logPage) selects(e LogEntry) bool {
	if !p.Until.IsZero() && e.Time.After(p.Until) {
		return false
	}
	return p.Author == "" || p.Author == e.Author || p.Author == strings.TrimSuffix(e.Author, wire.UnverifiedSuffix)
}

// extend adds an entry to the open change.
func (p *logPage) extend(e LogEntry) {
	p.open.keys++
	p.open.size += e.size()
	if len(p.open.entries) < maxBusyKeys {
		p.open.entries = append(p.open.entries, e)
	}
}

// enqueue moves the open change to the queue, without the entries that PerIndex omits.
func (p *logPage) enqueue() {
	c := p.open
	p.open = change{entries: c.entries[:0]}
	first := c.entries[0]
	isRequestedKey := bytes.Equal(first.Key, p.Prefix)
	if p.Fold && first.Undoes == 0 && !isRequestedKey && c.keys <= maxBusyKeys {
		c.series = p.busy.join(c.entries)
	}
	kept := min(len(c.entries), max(p.PerIndex, 1))
	c.entries = slices.Clone(c.entries[:kept])
	c.entries[kept-1].Omitted = c.keys - kept
	p.queue = append(p.queue, c)
	p.queued += changeBytes + c.size
}

// dequeue shows or folds the first change of the queue, or ends the page before it.
func (p *logPage) dequeue() {
	c := p.queue[0]
	p.queue[0] = change{}
	p.queue = p.queue[1:]
	p.queued -= changeBytes + c.size

	first := c.entries[0]
	own := len(p.entries) + len(c.entries) - 1
	row := p.busy.rowOf(c, own)
	p.busy.forget(c)
	switch {
	case p.folded >= foldedPerPage, row == own && p.isFull():
		p.endBefore(first.Index)
		return
	case row == own:
		p.show(c)
		p.folded += max(len(c.series)-len(c.entries), 0)
	default:
		p.entries[row].Folded++
		p.folded += c.keys
	}
	p.last = history.LogPosition{Index: first.Index, Key: first.Key}
}

func (p *logPage) show(c change) {
	p.shown++
	p.entries = append(p.entries, c.entries...)
	for _, e := range c.entries {
		p.size += e.size()
	}
}

func (p *logPage) isFull() bool { return p.shown == p.Limit || p.size >= maxPage }

// endBefore ends the page before a change with this index.
func (p *logPage) endBefore(index uint64) {
	p.more = true
	if index != p.last.Index {
		p.last.Key = nil // the next page need not scan this index again
	}
}

// finish completes the page, and returns the position after which the next one begins; zero if
// there is none. pausedAt is as in history.LogResult.
func (p *logPage) finish(pausedAt uint64) history.LogPosition {
	if len(p.open.entries) > 0 {
		p.enqueue()
	}
	for len(p.queue) > 0 && !p.more {
		p.dequeue()
	}
	if p.more {
		return p.last
	}
	return history.LogPosition{Index: pausedAt}
}

func (e LogEntry) size() int { return logEntryBytes + len(e.Key) + len(e.Author) + len(e.Message) }

func logEntryOf(e history.LogEntry) LogEntry {
	kind := wire.KeyUpdated
	if e.Deleted {
		kind = wire.KeyDeleted
	} else if e.Created {
		kind = wire.KeyCreated
	}
	return LogEntry{
		Index: e.Index, Time: record.WallTime(e.Time), Author: e.Author, Message: e.Message, Undoes: e.Undoes,
		Kind: kind, Key: e.Key, BeforeHistory: e.BeforeHistory,
	}
}
