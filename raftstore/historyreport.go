package raftstore

import (
	"cmp"
	"fmt"
	"time"

	"github.com/neogan74/konsul/internal/persistence/changelog"
)

// HistoryShortened returns the warning for history.Report.Shortened. overflow may be nil.
func HistoryShortened(overflow *changelog.Overflow) string {
	whose := ""
	if overflow != nil {
		author := cmp.Or(overflow.Author, "unnamed clients")
		whose = fmt.Sprintf(", most recently those by %s with the prefix %q", author, overflow.Folder)
	}
	return "the history has lost changes of rarely written keys before the end of their retention" + whose +
		", so this node cannot undo them: if it lacks space, raise persistence.history_share or enlarge the disk"
}

// reportHistory keeps the cached report current, and logs when the history becomes too short.
func (s *Store) reportHistory() {
	warned := false
	s.every(time.Second, func() {
		report, err := s.db.History().Report()
		if err != nil || report.Fetching { // both hide a loss, which would then be logged again
			return
		}
		if report.Shortened && !warned {
			s.log.Warn(HistoryShortened(report.Overflow), "quiet_reach", report.QuietAge().Round(time.Second),
				"retention", report.Retention, "limit_bytes", report.Limit)
		}
		warned = report.Shortened
	})
}
