package cli

import (
	"time"

	"github.com/neogan74/konsul/client/wire"
)

// pointHelp ends the help text of a pointFlag.
const pointHelp = "this index, time (2026-03-01T09:30:00Z) or age (10m)"

// fromHelp is the help text of --from, which has the same meaning in each command.
const fromHelp = "print the changes after " + pointHelp

// pointFlag is the value of a flag that selects a state of the history, by an index or a time.
type pointFlag struct{ *wire.Point }

// Set implements pflag.Value.
func (f pointFlag) Set(text string) (err error) {
	*f.Point, err = wire.ParsePoint(text)
	return err
}

// Type implements pflag.Value.
func (pointFlag) Type() string { return "index|time" }

// timeCell returns the time of a change for a table, or a dash if it is unknown.
func timeCell(t time.Time) string {
	if t.IsZero() {
		return "-"
	}
	return wire.FormatTime(t)
}

// indexAndTime returns an index for a message, with its time if that is known.
func indexAndTime(index uint64, t time.Time) string {
	if t.IsZero() {
		return number(index)
	}
	return number(index) + " (" + wire.FormatTime(t) + ")"
}
