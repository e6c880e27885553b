package wire

import (
	"cmp"
	"errors"
	"regexp"
	"strconv"
	"strings"
	"time"
)

const (
	// TimeLayout is the layout of FormatTime, for a time in UTC.
	TimeLayout = "2006-01-02T15:04:05.000000Z"
	// ConsoleTimeLayout is the format of the times on the console's pages.
	ConsoleTimeLayout = "2006-01-02 15:04:05 UTC"
)

// FormatTime returns the time of a change as the API shows it: RFC 3339 in UTC, with microseconds.
// A time that is cut to seconds would select the state before the change.
func FormatTime(t time.Time) string { return string(AppendTime(make([]byte, 0, len(TimeLayout)), t)) }

// AppendTime appends the result of FormatTime. A list has a time for each key, and package time is
// fast only for the layout RFC3339, so this adds the fraction itself.
func AppendTime(dst []byte, t time.Time) []byte {
	dst = t.UTC().AppendFormat(dst, time.RFC3339)
	point := len(dst) - len("Z")
	dst = strconv.AppendInt(dst[:point], 1e6+int64(t.Nanosecond()/1e3), 10) // the 1 keeps leading zeros
	dst[point] = '.'
	return append(dst, 'Z')
}

const timeExamples = "such as 2026-03-01T09:30:00Z or 2026-03-01 11:30 +02:00"

var (
	errTime     = errors.New("must be a time with its zone, " + timeExamples)
	errNoZone   = errors.New("must have a time of day and a zone, " + timeExamples)
	errZoneName = errors.New("must have UTC or an offset as its zone, " + timeExamples +
		"; a name such as CST or IST can mean several zones")
)

// timeParts splits a time into the text up to its zone, the hours and the minutes of an offset, the
// name of a zone without an offset, and a final year. time.Parse must not see the name: it takes
// one that it does not know for UTC.
var timeParts = regexp.MustCompile(`^([^:]+(?::\d\d){1,2}(?:[.,]\d+)?(?: [AP]M\b| \d{4})?) ?` +
	`(?:([-+]\d\d)(?::?(\d\d))?(?: [A-Z]{3,5})?|([A-Z]*))( \d{4})?$|^(\d{4}-\d\d-\d\d)$`)

// timeLayouts are the forms of a time without its zone.
var timeLayouts = []string{
	"2006-01-02T15:04:05", time.DateTime, "2006-01-02T15:04", "2006-01-02 15:04", time.DateOnly,
	"Mon, 2 Jan 2006 15:04:05", // date -R
	"Mon Jan 2 15:04:05 2006",  // git and date
	// date in English locales
	"Mon Jan 2 3:04:05 PM 2006", "Mon 2 Jan 2006 3:04:05 PM", "Mon 2 Jan 15:04:05 2006",
}

// ParseTime parses a time with its zone, in RFC 3339 or as git and date print it. The zone is an
// offset, Z, UTC or GMT. The result is in UTC, and is not the zero Time.
//
// The text of the error continues a sentence that begins with the name of the parameter.
func ParseTime(text string) (time.Time, error) {
	m := timeParts.FindStringSubmatch(strings.Join(strings.Fields(strings.ToUpper(text)), " "))
	if m == nil {
		return time.Time{}, errTime
	}
	local, hours, minutes, name := m[1]+m[5]+m[6], m[2], m[3], m[4]
	for _, layout := range timeLayouts {
		t, err := time.Parse(layout+" -0700", local+" "+cmp.Or(hours, "+00")+cmp.Or(minutes, "00"))
		t = t.UTC()
		switch {
		case err != nil || !t.After(time.Time{}) || t.Year() > 9999:
		case hours != "", name == "Z", name == "UTC", name == "GMT":
			return t, nil
		case name == "":
			return time.Time{}, errNoZone
		default:
			return time.Time{}, errZoneName
		}
	}
	return time.Time{}, errTime
}
