package wire

import (
	"errors"
	"strconv"
	"strings"
	"time"
)

// Point selects a state of the history, by an index or by a time. Set at most one field. The zero
// Point selects the newest state.
type Point struct {
	// Index is the index of the state.
	Index uint64
	// Time selects the newest state whose last write has a time up to this one.
	Time time.Time
	// Ago is a Time that counts back from the present, by the clock of the node that responds.
	Ago time.Duration
}

var errPoint = errors.New("must be an index from 1 on, a time such as 2026-03-01T09:30:00Z, " +
	"or an age such as 10m or 2d")

// ConsoleTimeLayout is the format of the times on the console's pages.
const ConsoleTimeLayout = "2006-01-02 15:04:05 UTC"

// ParsePoint parses an index, a time in RFC 3339 or ConsoleTimeLayout, a positive duration, or a
// number of days such as "2d". A time of the console means the end of its second, so that the state
// includes the change from which it was copied.
//
// The text of the error continues a sentence that begins with the name of the parameter.
func ParsePoint(text string) (Point, error) {
	if index, err := strconv.ParseUint(text, 10, 64); err == nil && index > 0 {
		return Point{Index: index}, nil
	}
	if t, err := time.Parse(time.RFC3339, text); err == nil && !t.IsZero() {
		return Point{Time: t}, nil
	}
	if t, err := time.Parse(ConsoleTimeLayout, text); err == nil {
		if t.Nanosecond() == 0 {
			t = t.Add(time.Second - time.Microsecond)
		}
		return Point{Time: t}, nil
	}
	if number, ok := strings.CutSuffix(text, "d"); ok {
		// 16 bits of days cannot overflow a Duration.
		if days, err := strconv.ParseUint(number, 10, 16); err == nil && days > 0 {
			return Point{Ago: time.Duration(days) * 24 * time.Hour}, nil
		}
	}
	if age, err := time.ParseDuration(text); err == nil && age > 0 {
		return Point{Ago: age}, nil
	}
	return Point{}, errPoint
}

// IsZero reports whether p selects the newest state.
func (p Point) IsZero() bool { return p.Index == 0 && !p.IsTime() }

// IsTime reports whether p has a Time or an Ago.
func (p Point) IsTime() bool { return !p.Time.IsZero() || p.Ago != 0 }

// TimeAt returns the time that p selects if the present is now. It is zero unless p.IsTime.
func (p Point) TimeAt(now time.Time) time.Time {
	if p.Ago != 0 {
		return now.Add(-p.Ago)
	}
	return p.Time
}

// String returns the text that ParsePoint reads, or "" for the zero Point.
func (p Point) String() string {
	switch {
	case !p.Time.IsZero():
		return p.Time.UTC().Format(time.RFC3339Nano)
	case p.Ago != 0:
		return p.Ago.String()
	case p.Index != 0:
		return strconv.FormatUint(p.Index, 10)
	}
	return ""
}

// TimeLayout is the layout of FormatTime, for a time in UTC.
const TimeLayout = "2006-01-02T15:04:05.000000Z"

// FormatTime returns the time of a change as the API shows it: RFC 3339 in UTC, with microseconds.
// A time that is cut to seconds would select the state before the change.
func FormatTime(t time.Time) string { return t.UTC().Format(TimeLayout) }
