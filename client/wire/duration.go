package wire

import (
	"errors"
	"math"
	"strings"
	"time"
)

// Duration is a duration that is not negative. It is read by ParseDuration, and written in Go's
// format, such as "1m30s", which every version of Konsul reads.
type Duration time.Duration

// MarshalText implements encoding.TextMarshaler.
func (d Duration) MarshalText() ([]byte, error) { return []byte(time.Duration(d).String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (d *Duration) UnmarshalText(text []byte) error {
	parsed, err := ParseDuration(string(text))
	*d = Duration(parsed)
	return err
}

var (
	errDuration = errors.New("must be a duration such as 500ms, 30s, 5m, 12h or 7d, below 292 years")
	errNoUnit   = errors.New("must be a duration with a unit: add ms, s, m, h or d to the number, as in 30s")
	errNegative = errors.New("must be a duration such as 30s, and must not be negative")
)

// ParseDuration parses a duration that is not negative. The syntax is that of time.ParseDuration,
// and it may begin with days of 24 hours: "7d", "1.5d", "1d12h". Space around it is ignored.
//
// The text of the error continues a sentence that begins with the name of the parameter.
func ParseDuration(text string) (time.Duration, error) {
	if d, err := time.ParseDuration(text); err == nil && d >= 0 { // quick, for the ttl of each put
		return d, nil
	}
	text = strings.TrimSpace(text)
	var days time.Duration
	if number, rest, ok := strings.Cut(text, "d"); ok && isNumber(number) {
		hours, err := time.ParseDuration(number + "h")
		if err != nil || hours > math.MaxInt64/24 {
			return 0, errDuration
		}
		days, text = 24*hours, "0s"+rest
	}
	d, err := time.ParseDuration(text)
	switch {
	case d < 0, err != nil && strings.HasPrefix(text, "-"):
		return 0, errNegative
	case err != nil && isNumber(text):
		return 0, errNoUnit
	case err != nil || d > math.MaxInt64-days:
		return 0, errDuration
	}
	return days + d, nil
}

// isNumber reports whether text consists of digits and decimal points.
func isNumber(text string) bool { return text != "" && strings.Trim(text, "0123456789.") == "" }
