package main

import "syscall"

// allowMissingAddress lets a socket listen on an address that no interface has yet. Docker's bridge
// may appear after the agent has started. It is for net.ListenConfig.Control.
func allowMissingAddress(_, _ string, socket syscall.RawConn) error {
	return socket.Control(func(fd uintptr) {
		// Existing addresses also work without the option. It applies to IPv6, too.
		_ = syscall.SetsockoptInt(int(fd), syscall.IPPROTO_IP, syscall.IP_FREEBIND, 1)
	})
}
