package socket

import (
	"net"
	"os"
)

// inProcess marks a connection whose other end is in this process.
type inProcess interface{ InProcess() }

// PeerUser returns the id of the user that owns the other end of a TCP connection within this
// machine. It fails if no process has that end open, and on systems other than Linux. It reads the
// kernel's list of all connections, so it is slow.
func PeerUser(c net.Conn) (uid int, err error) {
	if _, ok := c.(inProcess); ok {
		return os.Geteuid(), nil
	}
	return kernelPeerUser(c)
}
