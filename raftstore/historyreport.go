package raftstore

import "time"

// HistoryShortened is the warning for history.Report.Shortened.
const HistoryShortened = "the history has lost changes of rarely written keys before the end of their retention, " +
	"so this node cannot undo them: if it lacks space, raise persistence.history_share or enlarge the disk"

// reportHistory keeps the cached report current, and logs when the history becomes too short.
func (s *Store) reportHistory() {
	warned := false
	s.every(time.Second, func() {
		report, err := s.db.History().Report()
		if err != nil || report.Fetching { // both hide a loss, which would then be logged again
			return
		}
		if report.Shortened && !warned {
			s.log.Warn(HistoryShortened, "quiet_reach", report.QuietAge().Round(time.Second),
				"retention", report.Retention, "limit_bytes", report.Limit)
		}
		warned = report.Shortened
	})
}
