package changelog

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"time"

	"github.com/neogan74/konsul/internal/disk/filesys"
	"github.com/neogan74/konsul/internal/failpoint"
)

// Limits bound a log.
type Limits struct {
	// Retention is how long a change stays, as long as the files have at most Bytes.
	Retention time.Duration
	Bytes     int64
	// The changes above the index Keep stay in spite of these two.
	Keep uint64
	// Grace is how long an index that fills a whole segment stays in spite of Bytes, in a log that
	// is thinned.
	Grace time.Duration
	// Space is the size in bytes that the free disk space allows. It overrides Keep and Grace, but
	// does not apply to Log.DataSize.
	Space int64
	// DiskFull is set while the node refuses writes for lack of space.
	DiskFull bool
}

func (l *Log) readLimits() Limits { return l.opts.Limits(max(l.Size()-l.DataSize(), 0)) }

// Size returns the size in bytes to which the log is usually trimmed.
func (l Limits) Size() int64 { return min(l.Bytes, l.Space) }

func (l Limits) segmentSize() int64 { return min(l.Size()/segmentsPerSize, maxSegmentBytes) }

func (l Limits) keeps(s *segment) bool { return After(l.Keep).less(s.to) }

// Segments are thinned and removed as a whole, so each is a small part of both limits.
const (
	segmentsPerSize      = 16
	segmentsPerRetention = 30
	maxSegmentBytes      = 64 << 20
	// maxLoad bounds builder.load.
	maxLoad = 8 << 20
)

// maxUnchecked is how many bytes Append adds before it reads the limits again.
const maxUnchecked = 1 << 20

// isFull reports whether an open segment should get no more changes. Omitted values count toward
// maxSegmentBytes, because thinning may restore them.
func (l *Log) isFull(s *segment) bool {
	size := s.size + int64(len(s.open.pending))
	return size > l.limits.segmentSize() || size+s.omitted > maxSegmentBytes || s.open.load > maxLoad
}

// isOld reports whether an open segment must be sealed for its first change to expire in time.
func (l *Log) isOld(s *segment) bool {
	return len(s.open.blocks) > 0 && time.Since(s.open.since) > l.limits.Retention/segmentsPerRetention
}

// A step changes one or two segments. It returns its work in bytes; 0 if there was nothing to do.
type step func() (work int64, err error)

const (
	// maxWork ends a Trim, because Append waits meanwhile. It is enough to free more than one
	// segment.
	maxWork = 3 * maxSegmentBytes
	// minWork stands for the syncs of a step.
	minWork = 1 << 20
	// searchesPerRewrite estimates how much cheaper it is to search a segment than to rewrite it.
	searchesPerRewrite = 8
)

// work estimates the work of rewriting a segment.
func (s *segment) work() int64 {
	return max(s.size+s.omitted, int64(s.load)*(maxSegmentBytes/maxLoad), minWork)
}

// Trim applies the limits, and removes damaged files and dropped changes. Call it about once a
// second: if there is much to rewrite, it does only a part.
func (l *Log) Trim() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	_, err := l.trim(l.thin, l.removeDropped, l.merge)
	return err
}

// Purge is Trim until nothing is left to do, and without the delay for Options.ShortLived. The
// result is durable on return.
func (l *Log) Purge(ctx context.Context) error {
	l.mu.Lock()
	l.shortLivedUpTo = max(l.shortLivedUpTo, l.readLimits().Keep)
	l.mu.Unlock()
	for {
		l.mu.Lock()
		done, err := l.trim(l.thin, l.removeDropped, l.merge)
		l.mu.Unlock()
		if err := cmp.Or(err, ctx.Err()); err != nil || done {
			return err
		}
	}
}

// trim removes the expired segments, and then repeats each step until it has nothing to do. It
// reports whether maxWork was enough for that.
func (l *Log) trim(steps ...step) (done bool, err error) {
	if l.closed {
		return false, fs.ErrClosed
	}
	if err := l.expire(); err != nil {
		return false, err
	}
	var sealErr error
	if s := l.active; s != nil && (s.open == nil || l.isFull(s) || l.isOld(s)) {
		sealErr = l.finishActive() // on a full disk the steps must run nevertheless
	}
	for total := int64(0); len(steps) > 0 && total < maxWork; {
		work, err := steps[0]()
		if errors.Is(err, errSegmentLost) {
			work, err = minWork, l.removeLost()
		}
		if err != nil {
			return false, err
		}
		if work == 0 {
			steps = steps[1:]
		}
		total += work
	}
	if sealErr != nil {
		err = l.finishActive()
	}
	return len(steps) == 0, err
}

// expire reads the limits, and removes the segments that are older than the retention. In a log
// that is not thinned, it also removes the oldest ones until the rest fits.
func (l *Log) expire() error {
	size := l.Size()
	l.measureData()
	l.limits = l.readLimits()
	if !l.limits.DiskFull {
		l.advanceDataEnd()
	}
	if l.limits.Size()/2 > l.limitAtTrim {
		l.trimmed = Position{} // the disk has space again, so Fill may bring back what had to go
	}
	end := l.start
	for _, s := range l.segments() {
		kept := l.limits.keeps(s)
		expired := !kept && time.Since(s.time) > l.limits.Retention
		tooLarge := size > l.limits.Space || (!kept && size > l.limits.Bytes)
		if !expired && (!tooLarge || l.opts.HasBecomeNoise != nil) {
			break
		}
		size -= s.size
		end = later(end, s.to)
		l.stopFillAfter(s)
	}
	return l.removeIf(func(s *segment) bool { return s.from.less(end) })
}

// giveUp removes a segment for which there is no space.
func (l *Log) giveUp(s *segment) error {
	l.stopFillAfter(s)
	return l.removeIf(func(other *segment) bool { return other == s })
}

func (l *Log) stopFillAfter(s *segment) {
	l.trimmed = later(l.trimmed, s.to)
	l.limitAtTrim = l.limits.Size()
}

func (l *Log) removeLost() error { return l.removeIf(func(*segment) bool { return false }) }

// DropUpTo durably removes every segment that has changes up to index, and keeps Fill from adding
// such changes. After an error they cannot be read, and Trim tries again to remove their files.
func (l *Log) DropUpTo(index uint64) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.start = After(index)
	return l.removeIf(func(s *segment) bool { return s.from.less(l.start) })
}

// removeIf durably removes the segments that match, and those that are lost.
func (l *Log) removeIf(matches func(*segment) bool) error {
	var kept []*segment
	var failed error
	for _, s := range l.segments() {
		if !matches(s) && !s.lost.Load() {
			kept = append(kept, s)
			continue
		}
		if s == l.active {
			l.active = nil
		}
		if err := s.remove(); err != nil {
			kept = append(kept, s)
			failed = err
		}
	}
	if len(kept) == len(l.segments()) {
		return failed
	}
	l.setSegments(kept)
	if l.opts.Dir == "" {
		return nil
	}
	failpoint.Hit("history.after-remove")
	if err := filesys.Sync(l.opts.Dir); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return failed
}
