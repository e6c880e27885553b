package changelog

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/neogan74/konsul/internal/persistence/keys"
)

// A request has the two positions of a gap. The response is one block with a page of the last
// segment in the gap: the two positions of the page, the age of the segment in seconds, its losses,
// and the changes. It is empty if the node does not have the end of the gap.

// pageBytes is the size at which a page ends. Other calls between the nodes wait behind a page.
const pageBytes = 256 << 10

// ErrTooThin means that another node has thinned a segment far more than this one would.
var ErrTooThin = fmt.Errorf("%w: the other node had less space", ErrMissing)

// Fetch sends a request to Serve on another node, and returns its response.
type Fetch func(request []byte) ([]byte, error)

// Gap returns the newest range up to index upTo that the log lacks and would keep, if there is one.
func (l *Log) Gap(upTo uint64) (from, to Position, found bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.gapBefore(After(upTo))
}

func (l *Log) gapBefore(end Position) (from, to Position, found bool) {
	from = later(l.start, l.trimmed)
	sufficient := slices.DeleteFunc(slices.Clone(l.segments()), func(s *segment) bool { return l.isTooThin(s.losses) })
	_, to = coverWith(sufficient, from, end)
	for _, s := range sufficient {
		if s.from.less(to) && !s.lost.Load() {
			from = later(from, s.to)
		}
	}
	return from, to, from.less(to)
}

// isTooThin reports whether a segment was thinned for a much lower limit, usually while the disk
// was full. It then counts as a gap, because another node may have more.
func (l *Log) isTooThin(segment losses) bool {
	return segment.thinned() && segment.limit < l.limits.Size()/2
}

// Fill copies one segment at the end of a Gap from another node. It is durable on return. The error
// is ErrMissing if that node does not have it. Unless lastResort is set it can be ErrTooThin, so
// that the caller asks the other nodes first.
func (l *Log) Fill(from, to Position, fetch Fetch, lastResort bool) error {
	first, err := fetchPage(from, to, fetch)
	if err != nil {
		return err
	}
	w, limit, err := l.beginCopy(first, to, lastResort)
	if err != nil {
		return err
	}
	err = w.receive(first, to, limit, fetch)
	if err == nil {
		err = l.install(w.out, w.lastDrop)
	}
	if err != nil {
		return errors.Join(err, w.out.remove())
	}
	return l.Trim()
}

// beginCopy returns a rewriter for a segment of another node, and this log's limit in bytes.
func (l *Log) beginCopy(first page, to Position, lastResort bool) (w *rewriter, limit int64, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	own, reached := l.cover(first.from, to)
	replaces := reached != to
	ownLoss := slices.ContainsFunc(own, func(p part) bool { return p.segment.losses.lastQuiet > 0 })
	losesMore := first.losses.lastQuiet > 0 && !ownLoss
	switch tooThin := l.isTooThin(first.losses); {
	case replaces && (tooThin || losesMore):
		return nil, 0, ErrMissing
	case tooThin && !lastResort:
		return nil, 0, ErrTooThin
	}
	w, err = l.newRewriter(first.from, 0)
	return w, l.limits.Size(), err
}

// receive adds a page and the following ones up to a position, and seals the segment. The other
// node may thin its segment meanwhile, so the losses of every page count.
func (w *rewriter) receive(p page, to Position, limit int64, fetch Fetch) (err error) {
	s := w.out
	for {
		if p.from != s.to || s.size > 2*maxSegmentBytes || s.open.load > 2*maxLoad {
			return errors.New("the segments of the other node have changed during the copy")
		}
		if s.log.LastDrop() != w.lastDrop {
			return errors.New("a prefix was dropped during the copy")
		}
		if p.losses.thinned() {
			p.losses.limit = limit // or the copy could count as a gap again, and hide the older ones
		}
		w.inherit(p.losses)
		s.losses.omissions = keys.MergeDeletions(s.losses.omissions, w.omissionBytes) // pages repeat them
		for _, c := range p.changes {
			if err := w.add(&c); err != nil {
				return err
			}
		}
		s.setEnd(p.to, time.Now().Add(-p.age))
		if p.to == to {
			return w.seal()
		}
		p, err = fetchPage(p.to, to, fetch)
		if err != nil {
			return err
		}
	}
}

// install adds a received segment, unless the history was dropped or has changed during the copy.
// lastDrop is the result of LastDrop before the copy.
func (l *Log) install(s *segment, lastDrop uint64) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	// A damaged file of the same range may have the same name.
	if _, err := l.trim(); err != nil {
		return err
	}
	from, to, _ := l.gapBefore(s.to)
	if s.from.less(from) || s.to != to || l.LastDrop() != lastDrop {
		return errors.New("the history has changed during the copy")
	}
	if err := s.sync(); err != nil {
		return err
	}
	l.insert(s)
	// The copy may replace segments that were too thin. If that fails, Trim or a start completes
	// it.
	for _, old := range l.segments() {
		if old.from.less(s.from) && s.from.less(old.to) {
			old.setEnd(s.from, old.time)
			_ = old.sync()
		}
	}
	_ = l.removeIf(func(old *segment) bool { return old != s && !old.from.less(s.from) && old.from.less(s.to) })
	return nil
}

// page is a decoded response.
type page struct {
	from, to Position
	age      time.Duration
	losses   losses
	changes  []Change
}

func fetchPage(from, to Position, fetch Fetch) (page, error) {
	request := appendPosition(appendPosition(nil, from), to)
	response, err := fetch(request)
	if err != nil {
		return page{}, err
	}
	if len(response) == 0 {
		return page{}, ErrMissing
	}
	block, err := decodeBlock(response, request, nil)
	if err != nil {
		return page{}, err
	}
	d := decoder{rest: block}
	p := page{from: d.position(), to: d.position(), age: time.Duration(d.number()) * time.Second, losses: d.losses()}
	if d.err != nil || p.from.less(from) || !p.from.less(p.to) || to.less(p.to) {
		return page{}, fmt.Errorf("%w: the response is not for the requested range", errDamaged)
	}
	p.changes, err = decodeList(d.rest, (*decoder).change)
	return p, err
}

// Serve responds to a request of Fill on another node, with changes up to index upTo. The response
// is not encrypted.
func (l *Log) Serve(ctx context.Context, request []byte, upTo uint64) ([]byte, error) {
	d := decoder{rest: request}
	from, to := d.position(), d.position()
	parts, reached := l.cover(from, to)
	if d.err != nil || reached == to || After(upTo).less(to) {
		return nil, d.err
	}
	last := parts[len(parts)-1]
	dropped := l.droppedSince(last.from)
	var changes []byte
	hidden, omits := false, false
	_, err := last.walk(ctx, Filter{uncached: true}, false, func(c *Change) bool {
		switch {
		case len(changes) >= pageBytes:
			to = c.Position
			return false
		case dropped.cover(c.Key, c.Index):
			hidden = true
		default:
			l.reclassify(c) // the other node does not know which keys were busy
			changes = appendChange(changes, c)
			omits = omits || c.Omitted > 0
		}
		return true
	})
	if errors.Is(err, errSegmentLost) {
		return l.Serve(ctx, request, upTo)
	}
	if err != nil {
		return nil, err
	}
	losses := last.losses()
	losses.omissions = dropped.conceal(losses.omissions)
	losses.lastQuietPath = dropped.concealPath(losses.lastQuietPath)
	if hidden {
		losses.omissions = append(losses.omissions, dropped.omissions()...)
	}
	last.segment.mu.RLock()
	age := max(time.Since(last.segment.time), 0)
	last.segment.mu.RUnlock()

	block := appendPosition(appendPosition(nil, last.from), to)
	block = binary.AppendUvarint(block, uint64(age/time.Second))
	block = appendLosses(block, losses)
	return encodeChanges(nil, append(block, changes...), request, nil, omits), nil
}
