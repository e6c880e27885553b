package snapstore

import (
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// applied counts the bytes of applied entries, and records the count at some indexes.
type applied struct {
	total atomic.Int64 // since the start of the process
	mu    sync.Mutex
	marks []mark // oldest first
}

// mark is the total size of the entries up to index.
type mark struct {
	index uint64
	bytes int64
}

const (
	// markBytes is how far marks are apart, and maxMarks how many are kept: together they cover
	// more bytes than any limit for a log of usual entries.
	markBytes = 1 << 20
	maxMarks  = 4096
)

func (a *applied) note(logs []*raft.Log) {
	n := 0
	for _, l := range logs {
		n += len(l.Data)
	}
	total := a.total.Add(int64(n))
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.marks) > 0 && total-a.marks[len(a.marks)-1].bytes < markBytes {
		return
	}
	if len(a.marks) == maxMarks {
		a.marks = append(a.marks[:0], a.marks[maxMarks/4:]...)
	}
	a.marks = append(a.marks, mark{logs[len(logs)-1].Index, total})
}

// within returns how many of the newest entries take at most limit bytes; false if all known ones
// do.
func (a *applied) within(limit int64) (entries uint64, known bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	total := a.total.Load()
	for i, m := range a.marks {
		if total-m.bytes <= limit {
			return a.marks[len(a.marks)-1].index - m.index, i > 0
		}
	}
	return 0, len(a.marks) > 0
}
