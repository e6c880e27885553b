package audit

import (
	"time"

	"github.com/neogan74/konsul/internal/jsonwire"
)

// FormatTime returns the field time of a line.
func FormatTime(t time.Time) string { return t.UTC().Format("2006-01-02T15:04:05.000Z07:00") }

// Member writes the line of a change of membership. certain is false if its outcome is unknown. A
// nil Log writes nothing.
func (l *Log) Member(event, id, addr string, certain bool) {
	if l == nil {
		return
	}
	line := struct {
		Time    string   `json:"time"`
		Event   string   `json:"event"`
		What    []string `json:"what"`
		Address string   `json:"address"`
		Outcome string   `json:"outcome,omitzero"`
	}{Time: FormatTime(time.Now()), Event: event, What: []string{id}, Address: addr}
	if !certain {
		line.Outcome = "unknown"
	}
	l.Write("", append(jsonwire.Append(nil, &line), '\n'), false)
}
