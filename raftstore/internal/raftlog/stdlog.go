package raftlog

import (
	"fmt"
	stdlog "log" //nolint:depguard // only to undo what a library does
	"os"
)

// raft-wal imports github.com/coreos/pkg/capnslog, whose init function takes over the standard
// logger. A program that embeds a node would find its own lines in another format, or in the
// journal. This function runs after that one, and restores Go's defaults unless the program has
// already set its own output.
func init() {
	if fmt.Sprintf("%T", stdlog.Writer()) != "capnslog.packageWriter" {
		return
	}
	stdlog.SetOutput(os.Stderr)
	if stdlog.Flags() == 0 {
		stdlog.SetFlags(stdlog.LstdFlags)
	}
}
