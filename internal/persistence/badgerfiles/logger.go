package badgerfiles

import (
	"fmt"
	"strings"

	"github.com/hashicorp/go-hclog"

	"github.com/neogan74/konsul/internal/failpoint"
)

// Logger writes Badger's log to Log: information as debug lines, and debug lines as trace lines.
type Logger struct{ Log hclog.Logger }

// Errorf implements badger.Logger.
func (l Logger) Errorf(f string, a ...any) { l.Log.Error(line(f, a)) }

// Warningf implements badger.Logger.
func (l Logger) Warningf(f string, a ...any) { l.Log.Warn(line(f, a)) }

// Infof implements badger.Logger.
func (l Logger) Infof(f string, a ...any) {
	if l.Log.IsDebug() {
		l.Log.Debug(line(f, a))
	}
}

// Debugf implements badger.Logger.
func (l Logger) Debugf(f string, a ...any) {
	if f == lineRead {
		failpoint.Hit("compact.after-read") // and before the new tables replace the old ones
	}
	if l.Log.IsTrace() {
		l.Log.Trace(line(f, a))
	}
}

func line(f string, a []any) string { return strings.TrimRight(fmt.Sprintf(f, a...), "\n") }
