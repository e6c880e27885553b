//go:build unix

package fair

import (
	"math"
	"syscall"
)

const (
	// defaultFiles applies if the limit of file descriptors is unknown.
	defaultFiles = 8192
	// mostConnections is enough for all requests and watches that the API allows at the same time.
	mostConnections = 1 << 14
)

// MaxFiles returns how many files this process may have open. Go has raised that limit to about the
// hard one, unless the program has set it.
func MaxFiles() int {
	var files syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files); err != nil {
		return defaultFiles
	}
	return int(min(files.Cur, math.MaxInt32))
}

// MaxConnections returns how many connections the API of this process may accept. It leaves half of
// the file descriptors to the engine and the log, which could not work without them.
func MaxConnections() int { return min(MaxFiles()/2, mostConnections) }
