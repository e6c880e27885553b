//go:build unix

package fair

import "syscall"

const (
	// defaultConnections applies if the limit of file descriptors is unknown.
	defaultConnections = 4096
	// mostConnections is enough for all requests and watches that the API allows at the same time.
	mostConnections = 1 << 14
)

// MaxConnections returns how many connections the API of this process may accept. It leaves half of
// the file descriptors to the engine and the log, which could not work without them.
func MaxConnections() int {
	var files syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files); err != nil {
		return defaultConnections
	}
	return int(min(files.Cur/2, mostConnections))
}
