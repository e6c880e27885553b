package kv

import (
	"cmp"
	"strings"
	"time"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/persistence/history"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// logEntryBytes estimates the memory of a LogEntry, besides that of its key and texts.
const logEntryBytes = 160

// logPage builds a page from the entries of a scan. It filters and groups them.
type logPage struct {
	LogOptions
	since time.Time

	entries []LogEntry
	noise   noiseSummary
	size    int // in bytes
	// changes counts toward Limit. inChange is the number of entries of the last change.
	changes, inChange int
	// next is the position after which the next page begins; zero until a change does not fit.
	next history.LogPosition
}

// newLogPage returns an empty page. If since is not zero, the page ends before the first change
// that is not later.
func newLogPage(o LogOptions, since time.Time) *logPage {
	o.Limit = min(cmp.Or(o.Limit, DefaultLogLimit), MaxLogLimit)
	return &logPage{LogOptions: o, since: since, noise: noiseSummary{o.Prefix, map[sourceID]*noiseSource{}}}
}

// add takes the next entry of the scan, and reports whether the page needs more.
func (p *logPage) add(found history.LogEntry) bool {
	e := logEntryOf(found)
	if !p.since.IsZero() && !e.Time.After(p.since) {
		return false
	}
	tooLate := !p.Until.IsZero() && e.Time.After(p.Until)
	if tooLate || !p.selects(e.Author) {
		return true
	}
	last := len(p.entries) - 1
	beginsChange := last < 0 || p.PerIndex == 0 || e.Index != p.entries[last].Index
	switch {
	case beginsChange && (p.changes == p.Limit || p.size >= maxPage):
		p.endBefore(e.Index)
		return false
	case beginsChange:
		p.changes++
		p.inChange = 0
	case p.inChange == p.PerIndex:
		p.entries[last].Omitted++
		return true
	}
	p.inChange++
	p.entries = append(p.entries, e)
	p.size += e.size()
	return true
}

// addNoise is history.LogOptions.Noise.
func (p *logPage) addNoise(author string, key []byte) {
	if p.selects(author) {
		p.noise.add(author, key)
	}
}

func (p *logPage) selects(author string) bool {
	return p.Author == "" || p.Author == author || p.Author == strings.TrimSuffix(author, wire.UnverifiedSuffix)
}

// endBefore ends the page before a change with this index.
func (p *logPage) endBefore(index uint64) {
	last := p.entries[len(p.entries)-1]
	p.next.Index = last.Index
	if index == last.Index { // otherwise the next page need not scan that index again
		p.next.Key = last.Key
	}
}

// finish returns the position after which the next page begins; zero if there is none. pausedAt is
// as in history.LogResult.
func (p *logPage) finish(pausedAt uint64) history.LogPosition {
	if p.next.Index > 0 {
		return p.next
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
		Kind: kind, Key: e.Key, BeforeHistory: e.BeforeHistory, Independent: e.Independent,
	}
}
