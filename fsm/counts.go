package fsm

import (
	"fmt"

	"github.com/neogan74/konsul/internal/persistence/store"
)

// The engine counts keys and services by adding up the net effect of the committed entries. That is
// exact only if every entry is added once, in order. At a start it is not: the log is replayed from
// a checkpoint or snapshot onto an engine that has later entries already. So a start takes the
// counts from the snapshot's header (SetCounts), which takes the same time for any number of
// keys. The state machine counts by a scan only if the header's counts were not set, or if the
// replay starts before the snapshot's index.

// recount sets the counts to those of an index. The state does not depend on
// them, so a failure is only logged.
func (f *FSM) recount(index uint64) {
	counts, err := f.countAt(index)
	if err != nil {
		f.log.Warn("counting keys", "index", index, "error", err)
		return
	}
	f.db.Store().SetCounts(counts)
}

func (f *FSM) countAt(index uint64) (store.Counts, error) {
	view, err := f.db.RecentViewAt(index)
	if err != nil {
		return store.Counts{}, fmt.Errorf("viewing index %d: %w", index, err)
	}
	defer view.Close()
	return view.CountAt()
}
