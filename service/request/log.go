package request

import (
	"errors"

	"github.com/neogan74/konsul/raftstore"
)

// LogChange names the caller in the node's log, for a change that leaves no record with an author.
// err is the result of the change. A refused change has no line.
func LogChange(c *Caller, err error, message string, fields ...any) {
	if err != nil && !errors.Is(err, raftstore.ErrOutcomeUnknown) {
		return
	}
	if err != nil {
		fields = append(fields, "outcome", "unknown")
	}
	fields = append(fields, "author", c.Author(), "client", c.origin.Client(), "request_id", c.RequestID)
	c.gate.cfg.Logger.Info(message, fields...)
}
