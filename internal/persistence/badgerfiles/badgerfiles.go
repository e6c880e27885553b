// Package badgerfiles reads and checks Badger's own files, and works around Badger 4.9.6's handling
// of files that are damaged, lost or half written. docs/dependencies.md lists the workarounds, and
// the tests that show when one can go.
package badgerfiles

import "errors"

// ErrCorrupt means that files of the engine are damaged. It is wrapped with the path.
var ErrCorrupt = errors.New("engine is corrupt")
