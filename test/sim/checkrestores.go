package sim

import (
	"fmt"
	"slices"
	"time"
)

// checkRestores checks that no restore ends a TTL early. The other checks compare the responses
// with the model, which proves nothing if the model and the nodes shorten a TTL in the same way.
func (c *checker) checkRestores() {
	for i := range c.versions {
		restored := &c.versions[i]
		if !restored.restored {
			continue
		}
		backup, before := c.at(restored.backupIndex), &c.versions[i-1]
		for key, kv := range backup.keys {
			if kv.Deadline != 0 {
				c.checkTimeLeft(restored, "kv:"+key, restored.keys[key].Deadline, kv.Deadline-backup.now)
				c.checkTimeLeft(restored, "kv:"+key, restored.keys[key].Deadline,
					before.keys[key].Deadline-restored.now)
			}
		}
		for subject, lease := range backup.leases {
			deadline := restored.leases[subject].Deadline
			c.checkTimeLeft(restored, subject, deadline, lease.Deadline-backup.now)
			if present, ok := before.leases[subject]; ok {
				c.checkTimeLeft(restored, subject, deadline, present.Deadline-restored.now)
			}
		}
	}
}

// checkTimeLeft checks that a deadline of a restored state is at least want nanoseconds away.
func (c *checker) checkTimeLeft(restored *version, subject string, deadline, want int64) {
	left := deadline - restored.now
	if left < want {
		c.reportRestore(restored, "%s has %v left instead of %v", subject, time.Duration(left), time.Duration(want))
	}
}

// checkRestoreClocks checks that no cluster time passes from the COMMIT of a restore to the first
// entry after its fast-forward, because clients cannot renew anything meanwhile.
func (c *checker) checkRestoreClocks(journal []Applied) {
	for i := range len(c.versions) - 1 {
		restored, next := &c.versions[i], &c.versions[i+1]
		if !restored.fastForwarded {
			continue
		}
		// The model skips some entries, such as changes of members. They start the clock, too.
		isFirst := !slices.ContainsFunc(journal, func(e Applied) bool {
			return restored.index < e.Index && e.Index < next.index
		})
		passed := next.stamp - time.Duration(restored.now)
		if isFirst && passed > 0 {
			c.reportRestore(restored, "%v of cluster time have passed before entry %d", passed, next.index)
		}
	}
}

func (c *checker) reportRestore(restored *version, format string, args ...any) {
	text := fmt.Sprintf("the restore at index %d ends TTLs early: ", restored.index) + fmt.Sprintf(format, args...)
	c.problems = append(c.problems, problem{text: text})
}
