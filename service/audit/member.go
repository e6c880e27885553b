package audit

import (
	"time"

	"github.com/neogan74/konsul/internal/jsonwire"
)

// Member writes the line of a change of membership. certain is false if its outcome is unknown. A
// nil Log writes nothing.
func (l *Log) Member(event, id, addr string, certain bool) {
	if l == nil {
		return
	}
	line := time.Now().UTC().AppendFormat([]byte(`{"time":"`), "2006-01-02T15:04:05.000Z07:00")
	line = jsonwire.AppendString(append(line, `","event":`...), event)
	line = jsonwire.AppendString(append(line, `,"what":[`...), id)
	line = jsonwire.AppendString(append(line, `],"address":`...), addr)
	if !certain {
		line = append(line, `,"outcome":"unknown"`...)
	}
	l.Write("", append(line, '}', '\n'), false)
}
