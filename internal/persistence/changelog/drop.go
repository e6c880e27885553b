package changelog

import (
	"bytes"
	"context"
	"slices"
	"time"

	"github.com/neogan74/konsul/internal/persistence/keys"
)

// shortLivedEvery is how often the changes of Options.ShortLived are removed. They stay for at
// least that long, or each removal would end the chain of a continuous backup.
const shortLivedEvery = 5 * time.Minute

// DroppedPrefix says that the users' keys with a prefix have no history up to an index.
type DroppedPrefix struct {
	Prefix []byte
	Index  uint64
}

// DropPrefixes sets the list of all dropped prefixes, and keeps its slices. Their changes cannot be
// read on return. Trim removes them from the files. It does not wait for other calls.
func (l *Log) DropPrefixes(all []DroppedPrefix) { l.dropped.Store(new(drops(all))) }

// LastDrop returns the highest index of a dropped prefix; 0 = none.
func (l *Log) LastDrop() uint64 { return l.dropped.Load().last() }

// LastDropOf is LastDrop for the prefixes that have keys from f.From to f.To.
func (l *Log) LastDropOf(f Filter) uint64 { return l.dropped.Load().lastOverlapping(f) }

// droppedSince returns the drops that affect the changes from a position on.
func (l *Log) droppedSince(from Position) (found drops) {
	for _, d := range *l.dropped.Load() {
		if d.Index >= from.Index {
			found = append(found, d)
		}
	}
	return found
}

// unwantedSince is droppedSince with the prefixes of Options.ShortLived. The caller holds mu.
func (l *Log) unwantedSince(from Position) drops {
	found := l.droppedSince(from)
	if l.shortLivedUpTo >= from.Index {
		for _, prefix := range l.opts.ShortLived {
			found = append(found, DroppedPrefix{[]byte(prefix), l.shortLivedUpTo})
		}
	}
	return found
}

type drops []DroppedPrefix

func (list drops) last() (index uint64) {
	for _, d := range list {
		index = max(index, d.Index)
	}
	return index
}

// cover reports whether the change of a stored key at an index is dropped. That includes a
// session's hold on a key, because it has the key's name.
func (list drops) cover(stored []byte, index uint64) bool {
	if len(list) == 0 {
		return false
	}
	key, ok := keys.Owner(stored)
	return ok && slices.ContainsFunc(list, func(d DroppedPrefix) bool {
		return index <= d.Index && bytes.HasPrefix(key, d.Prefix)
	})
}

// omissions returns ranges that cover all dropped changes.
func (list drops) omissions() (all []omission) {
	for _, d := range list {
		all = append(all, keys.NewDeletion(keys.KVKey(d.Prefix), true, d.Index))
	}
	if len(list) > 0 {
		all = append(all, keys.NewDeletion([]byte(keys.HeldPrefix), true, list.last()))
	}
	return all
}

// lastOverlapping returns the highest index of the drops from f.From to f.To; 0 if there are none.
func (list drops) lastOverlapping(f Filter) (index uint64) {
	for _, o := range list.omissions() {
		if !f.endsBefore(o.From) && bytes.Compare(f.From, o.To) < 0 {
			index = max(index, o.Index)
		}
	}
	return index
}

// conceal returns omissions that cover the given ones, and name no key with a dropped prefix.
func (list drops) conceal(omissions []omission) []omission {
	for _, d := range list {
		omissions = keys.ConcealDeletions(omissions, keys.KVKey(d.Prefix))
	}
	return omissions
}

// concealPath returns the path of a group, without its folder if that has a dropped prefix.
func (list drops) concealPath(path string) string {
	_, folder := splitPath(path)
	if list.cover(folder, 0) {
		return path[:len(path)-len(folder)]
	}
	return path
}

// occurIn reports whether the file of a segment has a dropped change or name. It also searches
// beyond the segment's end, because Append only lowers that when it replaces changes.
func (list drops) occurIn(s *segment) (found bool, err error) {
	sameRange := func(a, b omission) bool { return bytes.Equal(a.From, b.From) && bytes.Equal(a.To, b.To) }
	if !slices.EqualFunc(s.losses.omissions, list.conceal(s.losses.omissions), sameRange) {
		return true, nil
	}
	if list.concealPath(s.losses.lastQuietPath) != s.losses.lastQuietPath {
		return true, nil
	}
	for _, o := range list.omissions() {
		p := part{s, s.from, After(o.Index)}
		_, err := p.walk(context.Background(), Filter{From: o.From, To: o.To}, false, func(c *Change) bool {
			found = list.cover(c.Key, c.Index)
			return !found
		})
		if err != nil || found {
			return found, err
		}
	}
	return false, nil
}

// dropCheck identifies the drops for which a segment was searched.
type dropCheck struct{ lastDrop, shortLivedUpTo uint64 }

// removeDropped is a step that searches a segment for dropped changes, and rewrites it if
// necessary.
func (l *Log) removeDropped() (work int64, err error) {
	if time.Since(l.shortLivedAt) >= shortLivedEvery {
		l.shortLivedUpTo = max(l.shortLivedUpTo, l.shortLivedNext)
		l.shortLivedNext = l.limits.Keep
		l.shortLivedAt = time.Now()
	}
	lastDrop := l.LastDrop()
	for _, s := range l.segments() {
		check := dropCheck{lastDrop, min(l.shortLivedUpTo, s.to.Index)}
		if s.checked == check {
			continue
		}
		unwanted := l.unwantedSince(s.from)
		found, err := unwanted.occurIn(s)
		switch {
		case err != nil:
			return 0, err
		case found && s == l.active:
			return minWork, l.finishActive()
		case found:
			return s.work(), l.rewrite(nil, s)
		case s == l.active && s.to.Index <= lastDrop:
			continue // dropped changes may still arrive
		}
		s.checked = check
		if len(unwanted) > 0 {
			return s.work() / searchesPerRewrite, nil
		}
	}
	return 0, nil
}
