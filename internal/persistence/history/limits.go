package history

import (
	"cmp"
	"math"
	"time"

	"github.com/neogan74/konsul/internal/disk/filesys"
	"github.com/neogan74/konsul/internal/persistence/changelog"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// Limits bounds how much of the past stays readable. A zero field means its default.
type Limits struct {
	// Retention is how long a change stays in the history; the default is 30 days.
	Retention time.Duration
	// DiskShare is how many percent of the disk the history may use.
	DiskShare int
	// MinBytes is what it may use if that share is smaller, or in memory; the default is 64 MiB.
	MinBytes int64
	// Spare returns how many of the disk's free bytes the node can give up without refusing writes;
	// nil = all. Noise takes at most half of them, so it shrinks before writes are refused.
	Spare func(free int64) int64
	// Grace is how long a very large entry, such as the deletion of a prefix, stays in addition to
	// the share of the disk; the default is a day.
	Grace time.Duration
	// ShortLived has prefixes of users' keys whose changes go soon after the GC watermark has
	// passed them.
	ShortLived []string
	// Off records no changes, for an engine whose callers neither watch nor read the past.
	Off bool
}

// WithDefaults returns l with the defaults in its zero fields.
func (l Limits) WithDefaults() Limits {
	l.Retention = cmp.Or(l.Retention, 30*24*time.Hour)
	l.MinBytes = cmp.Or(l.MinBytes, 64<<20)
	l.Grace = cmp.Or(l.Grace, 24*time.Hour)
	if l.Spare == nil {
		l.Spare = func(free int64) int64 { return free }
	}
	return l
}

// minSpace remains on a full disk, so that watches continue. It is in bytes.
const minSpace = 4 << 20

// limits returns the limits of a log that has size bytes, and gets some eighths of the space.
func (h *History) limits(size, eighths int64) changelog.Limits {
	// Open views and watches that are slightly behind need the changes above the watermark.
	l := changelog.Limits{
		Retention: h.opts.Retention,
		Bytes:     h.opts.MinBytes,
		Keep:      h.engine.Watermark(),
		Grace:     h.opts.Grace,
		Space:     4 * h.opts.MinBytes,
	}
	if k := h.kept.Load(); k != nil && time.Now().Before(k.until) {
		l.Keep = min(l.Keep, k.index)
	}
	if h.opts.Root != "" {
		total, spare, err := h.measureDisk(size * 8 / eighths)
		l.Bytes = max(h.opts.MinBytes, total/100*int64(h.opts.DiskShare))
		l.Space = max(minSpace, (size+spare)/2)
		l.DiskFull = err == nil && spare <= 0
		if err != nil { // a removal cannot be undone, so it must not rest on a guess
			l.Bytes, l.Space = math.MaxInt64, math.MaxInt64
		}
	}
	l.Bytes = l.Bytes / 8 * eighths
	l.Space = l.Space / 8 * eighths
	return l
}

// measureDisk returns the size of the disk and the result of Limits.Spare. Tables that are on
// the disk twice for a while must not cost history, so their space counts as spare as long as the
// node accepts writes. Finding them reads the directory, which is unnecessary if the spare space is
// ample for a history of size bytes.
func (h *History) measureDisk(size int64) (total, spare int64, err error) {
	total, free, _, err := filesys.Space(h.opts.Root)
	if err != nil {
		return 0, 0, err
	}
	spare = h.opts.Spare(free)
	if spare <= 0 || spare > 2*size {
		return total, spare, nil
	}
	temporary := h.engine.TemporaryBytes()
	_, later, _, err := filesys.Space(h.opts.Root) // a compaction may have ended meanwhile
	return total, max(spare, h.opts.Spare(later)) + temporary, err
}

// keptIndex is the result of the calls of Keep.
type keptIndex struct {
	index uint64
	until time.Time
}

// Keep keeps the history since index for d, beyond its retention and its share of the disk.
// It has no effect while an earlier call keeps more, so repeat it as long as the history is needed.
// A lack of free space has precedence, and so has dropping the history.
func (h *History) Keep(index uint64, d time.Duration) {
	for {
		k := h.kept.Load()
		if k != nil && k.index < index && time.Now().Before(k.until) {
			return
		}
		stored := h.kept.CompareAndSwap(k, &keptIndex{index, time.Now().Add(d)})
		if stored {
			return
		}
	}
}

// UndoRoom returns the size of the largest deletion whose undo the node would keep now, in bytes.
func (h *History) UndoRoom() int64 { return h.keys.Room() }

// Report describes how far back the history of the keys reaches, and its limits.
type Report struct {
	// Oldest is the oldest index whose whole state can be read, and OldestTime a time that selects
	// it. All times are zero before the first write.
	Oldest     uint64
	OldestTime time.Time
	// QuietOldest is the index after which no change of a rarely written key is missing, apart from
	// dropped prefixes. It is at most Oldest.
	QuietOldest     uint64
	QuietOldestTime time.Time
	// Shortened is set if such changes were lost within the retention, and not by a restore or a
	// drop. It is never set while Fetching is.
	Shortened bool
	// Overflow says whose quiet changes went last for lack of space; nil = nobody's.
	Overflow *changelog.Overflow
	// First is the oldest index at which some keys can be read. It is at most QuietOldest.
	First uint64
	// Bytes is the size of the files, including those of the registry. Limit is the most that is
	// kept now.
	Bytes, Limit int64
	Retention    time.Duration
	// Fetching is set while the node copies older changes from other members.
	Fetching bool
	// FullBackup is the index of the newest full backup that is not continuous; 0 = none is known.
	// Increments since it are possible while it is not below Oldest.
	FullBackup uint64
}

// Age returns how far back the history has all changes.
func (r Report) Age() time.Duration { return ageOf(r.OldestTime) }

// QuietAge returns how far back the history has the changes of rarely written keys.
func (r Report) QuietAge() time.Duration { return ageOf(r.QuietOldestTime) }

func ageOf(t time.Time) time.Duration {
	if t.IsZero() {
		return 0
	}
	return max(time.Since(t), 0)
}

// Report reports on the history. It may read the disk.
func (h *History) Report() (Report, error) {
	newest, err := h.engine.Newest()
	if err != nil {
		return Report{}, err
	}
	defer newest.Close()
	past := h.Reader(newest)
	r := Report{Bytes: h.Size(), Retention: h.opts.Retention, Fetching: h.fetching.Load()}
	data := min(h.keys.DataSize(), r.Bytes)
	limits := h.limits(r.Bytes-data, 8)
	r.Limit = data + min(limits.Bytes-data, limits.Space)
	r.Overflow = h.keys.LastOverflow()
	r.Oldest = past.Oldest()
	r.QuietOldest = min(past.oldestQuiet(), r.Oldest)
	r.First = min(past.first(), r.QuietOldest)
	r.OldestTime = past.earliestTime(r.Oldest)
	r.QuietOldestTime = past.earliestTime(r.QuietOldest)
	if r.QuietOldestTime.After(r.OldestTime) { // a leader's clock has stepped back
		r.QuietOldestTime = r.OldestTime
	}
	// The margin allows for the difference between this node's clock and the leader's, and for the
	// annotations that thinning has removed.
	young := !r.QuietOldestTime.IsZero() && r.QuietAge() < r.Retention-r.Retention/15
	r.Shortened = young && r.QuietOldest > h.Start() && !r.Fetching
	var backups record.Backups
	_, err = keys.Read(newest, keys.BackupsKey(), &backups)
	r.FullBackup = backups.Full
	h.report.Store(&r)
	return r, err
}

// CachedReport is Report for callers that must not wait for the disk. Apart from Fetching, the
// result is that of the last call of Report.
func (h *History) CachedReport() (r Report) {
	if last := h.report.Load(); last != nil {
		r = *last
	}
	r.Fetching = h.fetching.Load()
	return r
}
