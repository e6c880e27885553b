package socket

import (
	"net"
	"time"
)

// State is what the kernel knows about a connection. It includes data that no read has returned.
type State struct {
	// Closed is set if either end has closed the connection, even if only for writing.
	Closed bool
	// Idle is the time since data last arrived, in steps of up to 10 ms.
	Idle time.Duration
	// Received is the number of bytes that have arrived.
	Received uint64
}

// StateOf returns the state of a TCP connection on Linux, or of a simulated one that has a method
// State. For any other it returns the zero State.
func StateOf(c net.Conn) State {
	if simulated, ok := c.(interface{ State() State }); ok {
		return simulated.State()
	}
	return kernelState(c)
}
