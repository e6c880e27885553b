// Package changelog has the files of package history: the changes of keys in the order of their
// indexes. At its limit a log rewrites its oldest files without the changes of busy keys.
// internal/persistence/history/DESIGN.md explains that, and how a read of an earlier state uses the
// files.
package changelog

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/neogan74/konsul/internal/disk/filesys"
	"github.com/neogan74/konsul/internal/failpoint"
	"github.com/neogan74/konsul/internal/security/encryption"
)

// ErrMissing means that the log lacks some of the changes that a read needs.
var ErrMissing = errors.New("the history does not have these changes")

// Options configures Open.
type Options struct {
	// Dir is the directory of the files. If it is empty, the log is in memory.
	Dir string
	// Sealer encrypts the files; nil = no encryption.
	Sealer *encryption.Sealer
	// Limits returns the current limits of a log that has size bytes besides its DataSize.
	Limits func(size int64) Limits
	// HasBecomeNoise reports whether a change that was recorded as quiet has turned out to be
	// noise. Any goroutine may call it. If it is nil, the log is not thinned.
	HasBecomeNoise func(*Change) bool
	// WholeAfter returns After with its omitted value; nil if that is lost. Thinning calls it. It
	// may read the log, but must not wait for its writers.
	WholeAfter func(*Change) []byte
	// ShortLived has prefixes of users' keys whose changes stay only while Limits.Keep protects
	// them, and for up to twice shortLivedEvery longer.
	ShortLived []string
	Logger     hclog.Logger
}

// Log is a log of changes. Any goroutine may call its methods. Reads do not wait for writes.
type Log struct {
	opts  Options
	cache cache
	ids   atomic.Uint64
	// list has the segments in order. They overlap only while one replaces others. The slice is
	// never modified.
	list    atomic.Pointer[[]*segment]
	dropped atomic.Pointer[drops]
	data    atomic.Int64 // see DataSize

	// mu serializes all changes of the segments, and guards the fields below.
	mu failpoint.Mutex
	// active is the segment that Append continues; nil if it has to begin one.
	active *segment
	limits Limits
	closed bool
	// dataEnd is where the log ended when the disk last had space, or at the start.
	dataEnd Position
	// unchecked counts the bytes of the changes since add has read the limits.
	unchecked int
	// Fill adds nothing before start, which DropUpTo sets, or before trimmed, which is the end of
	// the last segment that Trim removed. limitAtTrim is the limit in bytes at that time.
	start, trimmed Position
	limitAtTrim    int64
	// The changes of Options.ShortLived go up to an index, which was set at shortLivedAt. The next
	// one is Limits.Keep of that time.
	shortLivedUpTo, shortLivedNext uint64
	shortLivedAt                   time.Time
}

// Open opens or creates a log. Damage is no error: it only shortens the log. A lack of permission
// or file descriptors is an error, because the operator can repair it without losing history.
func Open(o Options) (*Log, error) {
	l := &Log{opts: o, start: After(0)}
	l.list.Store(new([]*segment))
	l.DropPrefixes(nil)
	if o.Dir != "" {
		err := l.load()
		if isDamage(err) {
			o.Logger.Error("the directory of the history is damaged, so the node has no history: "+
				"stop the node and rename that directory", "error", err)
		} else if err != nil {
			return nil, err
		}
	}
	l.limits = l.readLimits()
	l.advanceDataEnd()
	return l, nil
}

// load finds the segments in the directory.
func (l *Log) load() error {
	if err := os.MkdirAll(l.opts.Dir, 0o700); err != nil {
		return err
	}
	files, err := os.ReadDir(l.opts.Dir)
	if err != nil {
		return err
	}
	found := map[string]*segment{} // by path, because recover can replace another file
	for _, file := range files {
		var err error
		s, ext := l.parseName(file.Name())
		switch ext {
		case extSealed:
			err = cmp.Or(s.checkSize(), s.readSummary())
		case extOpen:
			err = s.recover()
		case extTemporary:
			s.lost.Store(true)
		default:
			continue
		}
		if isDamage(err) || filesys.IsFull(err) {
			s.lose(err)
		} else if err != nil {
			return err
		}
		found[s.path] = s
	}
	l.setSegments(slices.Collect(maps.Values(found)))
	l.resolveOverlaps()
	return cmp.Or(l.removeLost(), filesys.Sync(filepath.Dir(l.opts.Dir)))
}

// resolveOverlaps gives up the segments that lie within another, and ends the rest where the next
// begins. A crash during a rewrite leaves the new file beside some of the old ones. And files are
// renamed as they grow, so a directory that was copied twice, as with rsync, has some in two
// lengths.
func (l *Log) resolveOverlaps() {
	previous := new(segment)
	for _, s := range l.segments() {
		switch {
		case s.lost.Load():
		case !s.from.less(s.to), previous.from.less(s.from) && !previous.to.less(s.to):
			s.lost.Store(true)
		case previous.from == s.from: // s is longer or newer
			previous.lost.Store(true)
			previous = s
		default:
			previous.to = earlier(previous.to, s.from)
			previous = s
		}
	}
}

func (s *segment) checkSize() error {
	info, err := os.Stat(s.path)
	if err == nil && info.Size() != s.size {
		return fmt.Errorf("%w: the file has %d bytes", errDamaged, info.Size())
	}
	return err
}

// recover seals a segment that a crash has left open.
func (s *segment) recover() error {
	defer s.close()
	if err := s.reopen(); err != nil {
		return err
	}
	return s.finish()
}

// finish seals a segment, and makes it durable. It may be repeated after an error.
func (s *segment) finish() error {
	if s.open != nil && !s.lost.Load() {
		if err := s.seal(); err != nil {
			return err
		}
	}
	return s.sync()
}

func (l *Log) segments() []*segment { return *l.list.Load() }

func (l *Log) setSegments(list []*segment) {
	slices.SortFunc(list, func(a, b *segment) int {
		return cmp.Or(a.from.compare(b.from), a.to.compare(b.to), cmp.Compare(a.rewrites, b.rewrites))
	})
	l.list.Store(&list)
}

func (l *Log) insert(s *segment) { l.setSegments(append(slices.Clone(l.segments()), s)) }

// Size returns the size of the files in bytes.
func (l *Log) Size() int64 { return sizeOf(l.segments()) }

func sizeOf(segments []*segment) (size int64) {
	for _, s := range segments {
		s.mu.RLock()
		size += s.size
		s.mu.RUnlock()
	}
	return size
}

// Append adds all changes above index after and up to index upTo, in the order of index and key. It
// sets their Seq, and keeps none of their slices. They replace whatever the log has above after, so
// a call that failed can be repeated. If the log ends earlier, it gets a gap. Readers see the
// changes on return, but they are durable only after Sync.
func (l *Log) Append(after, upTo uint64, changes iter.Seq2[Change, error]) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	next := After(after)
	if l.active == nil || l.active.open == nil || l.active.to != next || l.active.lost.Load() {
		if err := l.beginAt(next); err != nil {
			return err
		}
	}
	for c, err := range changes {
		if err != nil {
			return err
		}
		if c.Index != next.Index {
			next = Position{Index: c.Index}
		}
		c.Position = next
		next.Seq++
		if err := l.add(&c); err != nil {
			return err
		}
	}
	l.active.setEnd(After(upTo), time.Now())
	return nil
}

func (l *Log) add(c *Change) error {
	// Trim cannot run during an Append, and the rest of the segment may no longer fit on the disk.
	l.unchecked += c.size()
	if l.unchecked > maxUnchecked {
		l.limits = l.readLimits()
		l.unchecked = 0
	}
	if l.isFull(l.active) {
		l.active.setEnd(c.Position, time.Now())
		// The limits apply here too, because the deletion of one prefix could fill the disk.
		if _, err := l.trim(l.thin, l.merge); err != nil {
			return err
		}
		if err := l.beginAt(c.Position); err != nil {
			return err
		}
	}
	return l.active.add(c)
}

// beginAt discards the changes from a position on, and begins a segment there.
func (l *Log) beginAt(from Position) error {
	if err := l.removeIf(func(s *segment) bool { return !s.from.less(from) }); err != nil {
		return err
	}
	if err := l.finishActive(); err != nil {
		return err
	}
	if list := l.segments(); len(list) > 0 {
		last := list[len(list)-1]
		last.setEnd(earlier(last.to, from), last.time)
		if err := last.sync(); err != nil && !last.lost.Load() {
			return err
		}
	}
	s, err := l.createSegment(from, 0)
	if err != nil {
		return err
	}
	l.insert(s)
	l.active = s
	return nil
}

func (l *Log) finishActive() error {
	if l.active == nil {
		return nil
	}
	if err := l.active.finish(); err != nil && !l.active.lost.Load() {
		return err
	}
	l.active = nil
	return nil
}

// Sync makes all appended changes durable.
func (l *Log) Sync() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.active == nil {
		return nil
	}
	return l.active.sync()
}

// Close seals the open segment, so that the next Open need not read it. Only reads may follow.
func (l *Log) Close() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.closed = true
	if l.active != nil {
		defer l.active.close()
	}
	return l.finishActive()
}
