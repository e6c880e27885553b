package record

import "slices"

// MaxLogEvents bounds the events of one kind, so that drops of the history cannot displace a
// restore. It is a constant of the format.
const MaxLogEvents = 100

// Add appends an event. If its kind is at MaxLogEvents, it removes the oldest event of that kind.
func (l *LogEvents) Add(event *LogEvent) {
	var sameKind []int
	for i, e := range l.Events {
		if e.Kind == event.Kind {
			sameKind = append(sameKind, i)
		}
	}
	if len(sameKind) >= MaxLogEvents {
		l.Events = slices.Delete(l.Events, sameKind[0], sameKind[0]+1)
	}
	l.Events = append(l.Events, event)
}
