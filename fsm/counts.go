package fsm

import (
	"fmt"

	"github.com/neogan74/konsul/internal/persistence/store"
)

// The engine counts keys and services by adding up the net effect of the committed entries. That is
// exact only if every entry is added once, in order. At a start it is not: the log is replayed from
// a checkpoint or snapshot onto an engine that has later entries already. So a start takes the
// counts from that checkpoint or snapshot (SetCounts), which takes the same time for any number of
// keys, and the replay adds to them.

// beginCounting sets f.applied to the index of the counts. It reads all keys only if the start has
// set none, or has set those of a state that a restore has replaced since.
func (f *FSM) beginCounting() {
	index, found := f.db.Store().CountedAt()
	if found && index >= f.restoreIndex.Load() {
		f.applied = index
		return
	}
	f.applied = f.db.Published()
	if f.applied > 0 {
		f.recount(f.applied)
	}
}

// recount sets the counts to those of an index. The state does not depend on
// them, so a failure is only logged.
func (f *FSM) recount(index uint64) {
	counts, err := f.countAt(index)
	if err != nil {
		f.log.Warn("counting keys", "index", index, "error", err)
		return
	}
	f.db.Store().SetCounts(index, counts)
}

func (f *FSM) countAt(index uint64) (store.Counts, error) {
	view, err := f.db.RecentViewAt(index)
	if err != nil {
		return store.Counts{}, fmt.Errorf("viewing index %d: %w", index, err)
	}
	defer view.Close()
	return view.CountAt()
}
