package main

import (
	"bytes"
	"fmt"
	"io"

	"github.com/coreos/go-systemd/v22/journal"
	"github.com/hashicorp/go-hclog"
)

// withPriorities returns a log output that tells systemd's journal the level of each line, so that
// `journalctl -p warning` finds the warnings. What is written without a level counts as an error.
func withPriorities(stream io.Writer) io.Writer {
	return hclog.NewLeveledWriter(priorityWriter{stream, journal.PriErr}, map[hclog.Level]io.Writer{
		hclog.Trace: priorityWriter{stream, journal.PriDebug},
		hclog.Debug: priorityWriter{stream, journal.PriDebug},
		hclog.Info:  priorityWriter{stream, journal.PriInfo},
		hclog.Warn:  priorityWriter{stream, journal.PriWarning},
	})
}

// priorityWriter begins each line with a priority such as <4>, which the journal removes again; see
// sd-daemon(3). Each write must consist of whole lines.
//
// The journal's native protocol does not fit. It finds the unit of a message through the sender's
// process, so `journalctl -u` can miss the error with which a process exits.
type priorityWriter struct {
	stream   io.Writer
	priority journal.Priority
}

func (w priorityWriter) Write(text []byte) (int, error) {
	var marked []byte
	for line := range bytes.Lines(text) {
		marked = fmt.Appendf(marked, "<%d>%s", w.priority, line)
	}
	if _, err := w.stream.Write(marked); err != nil {
		return 0, err
	}
	return len(text), nil
}
