package loglimit

import (
	"io"
	"strings"

	"github.com/hashicorp/go-hclog"
)

// Standard returns an output for the standard package log, whose lines count as one message. Go's
// HTTP client logs there, for example for each unknown frame that the target of a check sends.
func Standard(log hclog.Logger) io.Writer { return standard{log} }

type standard struct{ log hclog.Logger }

func (s standard) Write(line []byte) (int, error) {
	s.log.Warn("a library has logged a message", "text", strings.TrimSpace(string(line)))
	return len(line), nil
}
