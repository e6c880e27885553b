package kv

import (
	"cmp"
	"maps"
	"math"
	"slices"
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
	// shown has the large changes whose row is on an earlier page.
	shown []uint64
	// rows has the large changes of this page, if it is grouped, and oldestRow the lowest name.
	rows      map[uint64]largeRow
	oldestRow uint64
}

// largeRow is a large change in a grouped log. It stands at the place of its newest part.
type largeRow struct {
	// last is the place of its last entry, which counts the other keys.
	last int
	// isFinished is set if the scan has seen the last part.
	isFinished bool
}

// newLogPage returns an empty page. If since is not zero, the page ends before the first change
// that is not later.
func newLogPage(o LogOptions, since time.Time, shown []uint64) *logPage {
	o.Limit = min(cmp.Or(o.Limit, DefaultLogLimit), MaxLogLimit)
	return &logPage{
		LogOptions: o, since: since, noise: noiseSummary{o.Prefix, map[sourceID]*noiseSource{}},
		shown: shown, rows: map[uint64]largeRow{}, oldestRow: math.MaxUint64,
	}
}

// logVisitor takes the next entry of a scan, and reports whether the scan continues.
type logVisitor = func(history.LogEntry) bool

// logScanner runs one scan. All scans of a page read the same state.
type logScanner func(history.LogOptions, logVisitor) (history.LogResult, error)

// withinParts returns a scanner that reads only the ascending indexes, and nothing between them.
func withinParts(indexes []uint64, scan logScanner) logScanner {
	return func(o history.LogOptions, visit logVisitor) (result history.LogResult, err error) {
		more, found, start := true, false, time.Now()
		for _, index := range slices.Backward(indexes) {
			if index <= o.Since || (o.After.Index > 0 && index > o.After.Index) {
				continue
			}
			one := o
			one.Since, one.PauseAfter = index-1, 0
			if index != o.After.Index {
				one.After = history.LogPosition{Index: index + 1}
			}
			result, err = scan(one, func(e history.LogEntry) bool {
				more, found = visit(e), true
				return more
			})
			if err != nil || !more {
				break
			}
			// An empty first page would look like a change that does not exist.
			if found && index > indexes[0] && o.PauseAfter > 0 && time.Since(start) > o.PauseAfter {
				result.PausedAt = index
				break
			}
		}
		return result, err
	}
}

// fill adds the changes that o selects to the empty page.
func (p *logPage) fill(o history.LogOptions, scan logScanner) (history.LogResult, error) {
	if !p.HideNoise {
		return scan(o, p.add)
	}
	// A caller who names an author or a prefix must see when it has last been active.
	if p.Author != "" || len(p.Prefix) > 0 {
		result, err := p.beginWithNewest(o, scan)
		switch {
		case err != nil:
			return result, err
		case len(p.entries) > 0:
			o.After = history.LogPosition{Index: p.entries[0].Index}
		case result.PausedAt > 0:
			o.After = history.LogPosition{Index: result.PausedAt}
		default: // nothing matches
			return result, nil
		}
	}
	o.Noise = p.addNoise
	return scan(o, p.add)
}

// beginWithNewest adds the newest change to the empty page, even if it is noise. If the change
// has quiet keys, it adds only those: a job that writes 100 settings and changes one must show that
// one.
//
// After a start, or among very many authors, the search reads the noise of all others. It pauses
// early, or millions of such changes would keep the author's quiet ones off the page.
func (p *logPage) beginWithNewest(o history.LogOptions, scan logScanner) (history.LogResult, error) {
	o.PauseAfter /= 3
	result, err := scan(o, func(e history.LogEntry) bool {
		isOlder := len(p.entries) > 0 && e.Index < p.entries[0].Index
		return !isOlder && p.add(e)
	})
	if err != nil || len(p.entries) == 0 {
		return result, err
	}
	index := p.entries[0].Index
	quiet := newLogPage(p.LogOptions, p.since, p.shown)
	o.Since = index - 1
	o.Noise = quiet.addNoise
	if o.After.Index != index { // otherwise the page begins within this change
		o.After = history.LogPosition{Index: index + 1}
	}
	result, err = scan(o, quiet.add)
	if len(quiet.entries) > 0 {
		*p = *quiet
	}
	return result, err
}

// add takes the next entry of the scan, and reports whether the page needs more. A full page still
// needs the older parts of its large changes, to count their keys.
func (p *logPage) add(found history.LogEntry) bool {
	e := logEntryOf(found)
	isFull := p.next.Index > 0
	if (!p.since.IsZero() && !e.Time.After(p.since)) || (isFull && e.Index < p.oldestRow) {
		return false
	}
	tooLate := !p.Until.IsZero() && e.Time.After(p.Until)
	if tooLate || !p.selectsAuthor(e.Author) || slices.Contains(p.shown, e.Change) {
		return true
	}
	last := len(p.entries) - 1
	row, hasRow := p.rows[e.Change]
	beginsChange := last < 0 || p.PerIndex == 0 || e.Name() != p.entries[last].Name()
	switch {
	case hasRow && (beginsChange || isFull):
		p.entries[row.last].Omitted++
		return true
	case isFull:
		return true
	case beginsChange && (p.changes == p.Limit || p.size >= maxPage):
		p.endBefore(e.Index)
		return e.Index >= p.oldestRow
	case beginsChange:
		p.changes++
		p.inChange = 0
	case p.inChange == p.PerIndex:
		p.entries[last].Omitted++
		return true
	}
	if e.Change > 0 && p.PerIndex > 0 {
		p.rows[e.Change] = largeRow{last: last + 1, isFinished: row.isFinished || !found.More}
		p.oldestRow = min(p.oldestRow, e.Change)
	}
	p.inChange++
	p.entries = append(p.entries, e)
	p.size += e.size()
	return true
}

// markUnfinished sets LogEntry.Unfinished. The page may lack a change's last part for other
// reasons, such as a prefix, so only find can tell.
func (p *logPage) markUnfinished(find func(change uint64) (history.Parts, error)) (err error) {
	var parts history.Parts
	for i, e := range p.entries {
		row, hasRow := p.rows[e.Change]
		if e.Change == 0 || row.isFinished || (!hasRow && p.Change == 0) {
			continue
		}
		if parts.Name != e.Change {
			parts, err = find(e.Change)
		}
		if err != nil {
			return err
		}
		p.entries[i].Unfinished = parts.Unfinished
	}
	return nil
}

// markUncounted sets LogEntry.Uncounted. pausedAt is as in history.LogResult.
func (p *logPage) markUncounted(pausedAt uint64) {
	for change, row := range p.rows {
		p.entries[row.last].Uncounted = change < pausedAt
	}
}

// shownBelow returns the large changes up to this page that have parts below an index.
func (p *logPage) shownBelow(index uint64) []uint64 {
	all := slices.Concat(p.shown, slices.Sorted(maps.Keys(p.rows)))
	return slices.DeleteFunc(all, func(change uint64) bool { return change >= index })
}

// addNoise is history.LogOptions.Noise.
func (p *logPage) addNoise(author string, key []byte) {
	if p.selectsAuthor(author) {
		p.noise.add(author, key)
	}
}

// selectsAuthor reports whether an author passes the filter. A name also selects its unverified
// form.
func (o *LogOptions) selectsAuthor(author string) bool {
	return o.Author == "" || o.Author == author || o.Author == strings.TrimSuffix(author, wire.UnverifiedSuffix)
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
		Kind: kind, Key: e.Key, BeforeHistory: e.BeforeHistory, Independent: e.Independent, Change: e.Change,
	}
}
