package changelog

import (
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
	// Space is the size in bytes that the free disk space allows. It has precedence over Keep.
	Space int64
}

// Size returns the size in bytes to which the log is usually trimmed.
func (l Limits) Size() int64 { return min(l.Bytes, l.Space) }

// Only whole segments are removed, so each is a small part of both limits.
const (
	segmentsPerSize      = 16
	segmentsPerRetention = 30
	maxSegmentBytes      = 64 << 20
	// maxKeyMemory bounds the memory of an open segment, in bytes.
	maxKeyMemory = 8 << 20
)

// maxUnchecked is how many bytes Append adds before it reads the limits again.
const maxUnchecked = 1 << 20

// isFull reports whether an open segment should get no more changes.
func (l *Log) isFull(s *segment) bool {
	size := s.size + int64(len(s.open.pending))
	return size > min(l.limits.Size()/segmentsPerSize, maxSegmentBytes) || s.open.memory > maxKeyMemory
}

// isOld reports whether an open segment must be sealed for its first change to expire in time.
func (l *Log) isOld(s *segment) bool {
	return len(s.open.blocks) > 0 && time.Since(s.open.since) > l.limits.Retention/segmentsPerRetention
}

// Trim applies the limits, and removes damaged files. Call it about once a second.
func (l *Log) Trim() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.trim()
}

func (l *Log) trim() error {
	size := l.Size()
	l.limits = l.opts.Limits(size)
	if l.limits.Size()/2 > l.limitAtTrim {
		l.trimmed = Position{} // the disk has space again, so Fill may bring back what had to go
	}
	end := l.start
	for _, s := range l.segments() {
		expired := time.Since(s.time) > l.limits.Retention || size > l.limits.Bytes
		kept := After(l.limits.Keep).less(s.to)
		if size <= l.limits.Space && (kept || !expired) {
			break
		}
		size -= s.size
		end = later(end, s.to)
		l.trimmed = later(l.trimmed, s.to)
		l.limitAtTrim = l.limits.Size()
	}
	if err := l.removeIf(func(s *segment) bool { return s.from.less(end) }); err != nil {
		return err
	}
	if s := l.active; s != nil && (s.open == nil || l.isFull(s) || l.isOld(s)) {
		return l.finishActive()
	}
	return nil
}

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
