package socket

import (
	"net"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

func kernelState(c net.Conn) (s State) {
	tcp, ok := c.(syscall.Conn)
	if !ok {
		return s
	}
	raw, err := tcp.SyscallConn()
	if err == nil {
		err = raw.Control(func(fd uintptr) {
			if info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
				s.Closed = info.State != unix.BPF_TCP_ESTABLISHED
				s.Idle = time.Duration(info.Last_data_recv) * time.Millisecond
				s.Received = info.Bytes_received
			}
		})
	}
	s.Closed = s.Closed || err != nil // this end is closed
	return s
}
