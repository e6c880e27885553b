// Package formattest adds a log format for the tests of upgrades. Only test builds link it.
package formattest

import "github.com/neogan74/konsul/internal/logformat"

// Enable makes this process the next version: it reads one more format, and treats user events as
// the feature that this format adds. Call it once, before any node starts.
func Enable() {
	logformat.Newest++
	logformat.Added["konsul.command.v1.TYPE_USER_EVENT"] = logformat.Newest
}
