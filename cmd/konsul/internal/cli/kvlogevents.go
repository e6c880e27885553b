package cli

import (
	"strings"

	"github.com/neogan74/konsul/client"
)

// logHeaders puts the events of a page between its changes, with empty lines that separate them.
type logHeaders struct {
	events []client.LogEvent // not printed yet, the newest first
	begun  bool
}

// begin returns the events that precede a change on the page, and the header of the change.
func (h *logHeaders) begin(e client.LogEntry) string {
	events := h.eventsFrom(e.Index)
	return events + h.separator() + changeHeader(e)
}

// eventsFrom removes the events with an index or a higher one, and returns their lines.
func (h *logHeaders) eventsFrom(index uint64) string {
	var text strings.Builder
	for len(h.events) > 0 && h.events[0].Index >= index {
		text.WriteString(h.separator() + logEventText(h.events[0]))
		h.events = h.events[1:]
	}
	return text.String()
}

func (h *logHeaders) separator() string {
	if h.begun {
		return "\n"
	}
	h.begun = true
	return ""
}

func logEventText(e client.LogEvent) string {
	header := "event " + number(e.Index) + "  " + timeCell(e.Time)
	if e.Author != "" {
		header += "  by " + prose(e.Author)
	}
	return header + "\n" + e.Summary() + "\n"
}
