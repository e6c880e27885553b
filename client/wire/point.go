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

// ageWords turns an age as Konsul prints it, such as "3 h 5 min ago", into a duration.
var ageWords = strings.NewReplacer(" days ago", "d", " h ", "h", " min ago", "m", " s ago", "s", " ago", "")

// ParsePoint parses an index, a time for ParseTime, or an age: a duration above 0, which "ago" may
// follow. A time in exactly ConsoleTimeLayout means the end of its second, so that the state
// includes the change from which it was copied. Any other time is exact: a script that notes the
// time and then writes expects the state before that write.
//
// The text of the error continues a sentence that begins with the name of the parameter.
func ParsePoint(text string) (Point, error) {
	text = strings.TrimSpace(text)
	if index, err := strconv.ParseUint(text, 10, 64); err == nil && index > 0 {
		return Point{Index: index}, nil
	}
	if age, err := ParseDuration(ageWords.Replace(text)); err == nil && age > 0 {
		return Point{Ago: age}, nil
	}
	t, err := ParseTime(text)
	if errors.Is(err, errTime) {
		err = errPoint
	}
	if err == nil && text == t.Format(ConsoleTimeLayout) {
		t = t.Add(time.Second - time.Microsecond)
	}
	return Point{Time: t}, err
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
