package fair

import (
	"net"
	"syscall"
)

// DeferAccept makes the kernel keep each new connection of l until its first bytes arrive, or for
// about a second. Before these bytes a server cannot know the token of a connection, so a flood
// from the same address could displace it.
func DeferAccept(l net.Listener) {
	tcp, ok := l.(*net.TCPListener)
	if !ok {
		return
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return
	}
	// The listener also works without the option.
	_ = raw.Control(func(fd uintptr) {
		_ = syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, syscall.TCP_DEFER_ACCEPT, 1)
	})
}
