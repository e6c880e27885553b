package sim

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/neogan74/konsul/client/wire"
)

// keptStates is the number of restores whose replaced states the nodes promise to keep.
const keptStates = 5

// acknowledgedRestore is a restore with its response.
type acknowledgedRestore struct {
	*call
	wire.RestoreResult
}

// restoreReturn is a request that takes a restore back.
type restoreReturn struct {
	*call
	restore uint64
}

// noteRestore returns the result of a restore, and records it if it has succeeded.
func (r *run) noteRestore(c *call) (result wire.RestoreResult) {
	if c.status == http.StatusOK && json.Unmarshal(c.body, &result) == nil {
		add(&r.history, &r.history.restores, acknowledgedRestore{c, result})
	}
	return result
}

// restoreOrTakeBack restores a backup, or takes one of the last restores back. That is a restore
// too, so the model checks its data.
func (r *run) restoreOrTakeBack(m *member) {
	r.history.mu.Lock()
	restores := slices.DeleteFunc(slices.Clone(r.history.restores), func(a acknowledgedRestore) bool {
		return a.Replaced.Path == ""
	})
	r.history.mu.Unlock()
	if len(restores) == 0 || r.rand.IntN(3) == 0 {
		r.backupOrRestore(m)
		return
	}
	replaced := pick(r.rand, restores[max(len(restores)-3, 0):]...).Replaced
	req := post("/restore", wire.RestoreRequest{Path: wire.Paths{replaced.Path}})
	r.operate(m, fmt.Sprint("take back the restore at index ", replaced.ReplacedBy), req, func(c *call) {
		attempt := *c
		attempt.index = r.noteRestore(c).Index
		r.history.addWrite(&write{identity: restoreIdentity(replaced.Index), attempts: []*call{&attempt}})
		add(&r.history, &r.history.returns, restoreReturn{c, replaced.ReplacedBy})
	})
}

// checkReturns checks that a restore keeps the state right before its COMMIT, and that this state
// is there until a drop, and no longer.
func (c *checker) checkReturns(journal []Applied) {
	commits := map[uint64]uint64{} // by the index of the restore
	for _, a := range c.history.restores {
		for _, o := range c.outcomes[restoreIdentity(a.Backup.Index)] {
			commits[o.result.Index] = o.entry
		}
		if a.Replaced.Path != "" && (a.Replaced.Index != commits[a.Index]-1 || a.Replaced.ReplacedBy != a.Index) {
			c.report(a.call, "a restore at entry %d has kept the state at %d", commits[a.Index], a.Replaced.Index)
		}
	}
	for _, r := range c.history.returns {
		drop := slices.IndexFunc(c.logEvents, func(e loggedEvent) bool {
			return e.Kind == "history_drop" && e.Index > r.restore
		})
		// Only a member that has applied the COMMIT has the state. It may be down, or have left.
		changesMembers := func(e Applied) bool { return e.Configuration && e.Index > commits[r.restore] }
		mayBeAway := strings.Contains(r.failure.Text, "no member that responds") ||
			slices.ContainsFunc(journal, changesMembers)
		mayBeGone := drop >= 0 || c.restoresAfter(r.restore) >= keptStates || mayBeAway
		switch {
		case r.status == http.StatusNotFound && !mayBeGone:
			c.report(r.call, "the state before the restore at index %d is lost", r.restore)
		case r.status == http.StatusOK && drop >= 0 && c.seenBefore(r.sent).index >= c.logEvents[drop].Index:
			c.report(r.call, "the state before a restore has outlasted the drop at index %d", c.logEvents[drop].Index)
		}
	}
}
