package loglimit

import (
	"io"
	"runtime"
	"strings"

	"github.com/hashicorp/go-hclog"
)

// Standard returns an output for the standard package log, whose lines count as one message. Go's
// HTTP client logs there, for example for each unknown frame that the target of a check sends.
//
// Badger ends the process with log.Fatal if an assertion fails. The output calls flush after such a
// line, which would otherwise stay in a Queue.
func Standard(log hclog.Logger, flush func()) io.Writer { return standard{log, flush} }

type standard struct {
	log   hclog.Logger
	flush func()
}

func (s standard) Write(line []byte) (int, error) {
	text := strings.TrimSpace(string(line))
	if calledByFatal() {
		s.log.Error("a library ends the process", "text", text)
		s.flush()
	} else {
		s.log.Warn("a library has logged a message", "text", text)
	}
	return len(line), nil
}

// calledByFatal reports whether log.Fatal, Fatalf or Fatalln is among the nearest callers. Package
// log gives its writer no other sign that the process is about to exit.
func calledByFatal() bool {
	var callers [8]uintptr
	n := runtime.Callers(2, callers[:])
	frames := runtime.CallersFrames(callers[:n])
	for {
		frame, more := frames.Next()
		if strings.HasPrefix(frame.Function, "log.Fatal") {
			return true
		}
		if !more {
			return false
		}
	}
}
