package checks

import (
	"github.com/neogan74/konsul/internal/persistence/record"
)

// streak counts the latest consecutive results for each class of status.
type streak struct {
	passing  uint32
	serving  uint32 // passing or warning
	critical uint32
}

func (s *streak) add(got record.Status) {
	if got == record.Status_CRITICAL {
		*s = streak{critical: s.critical + 1}
		return
	}
	s.critical = 0
	s.serving++
	if got == record.Status_PASSING {
		s.passing++
	} else {
		s.passing = 0
	}
}

// warns reports whether a check has failed often enough for a warning, but not yet to be critical.
func (s *streak) warns(c *record.Check) bool {
	return c.WarningAfter > 0 && c.WarningAfter <= s.critical && s.critical < c.CriticalAfter
}

// flips reports whether a check changes from status have to status got. A change to critical takes
// criticalAfter results in a row, and a change to passing takes passingAfter. A warning is reported
// at once, but a critical instance serves again only after passingAfter results that are not
// critical.
func (s *streak) flips(have, got record.Status, passingAfter, criticalAfter uint32) bool {
	if have == got {
		return false
	}
	passingAfter, criticalAfter = max(passingAfter, 1), max(criticalAfter, 1)
	switch got {
	case record.Status_CRITICAL:
		return s.critical >= criticalAfter
	case record.Status_PASSING:
		return s.passing >= passingAfter
	}
	return have != record.Status_CRITICAL || s.serving >= passingAfter
}
