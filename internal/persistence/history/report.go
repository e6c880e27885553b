package history

import (
	"errors"
	"time"

	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// Report describes how far back the history of the keys reaches, and its limits.
type Report struct {
	// Oldest is the oldest index that can be read, and OldestTime the earliest time that selects a
	// state. That is zero before the first write.
	Oldest     uint64
	OldestTime time.Time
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

// Age returns how far back the history reaches.
func (r Report) Age() time.Duration {
	if r.OldestTime.IsZero() {
		return 0
	}
	return max(time.Since(r.OldestTime), 0)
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
	r.Limit = h.limits(r.Bytes, 8).Size()
	// A search for a time that is too early finds the first one. Another error only hides the time.
	_, err = past.IndexAt(time.Unix(0, 0))
	if tooEarly, ok := errors.AsType[*CompactedError](err); ok {
		r.OldestTime = tooEarly.OldestTime
	}
	r.Oldest = past.Oldest()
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
