//go:build !race

package socket

import (
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"unsafe"
)

// The runtime cannot interrupt a raw system call, so each call transfers a bounded number of bytes.
// A write does more work for each byte than a read.
const (
	maxRead  = 256 << 10
	maxWrite = 32 << 10
)

// call reads or writes once. After an error the count is 0.
func call(trap, fd uintptr, p []byte) (int, syscall.Errno) {
	for {
		n, _, errno := syscall.RawSyscall(trap, fd, uintptr(unsafe.Pointer(unsafe.SliceData(p))), uintptr(len(p)))
		if errno == 0 {
			return int(n), 0
		}
		if errno != syscall.EINTR {
			return 0, errno
		}
	}
}

// Wrap returns a connection that behaves like c. It returns c unless that is a *net.TCPConn.
func Wrap(c net.Conn) net.Conn {
	tcp, ok := c.(*net.TCPConn)
	if !ok {
		return c
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return c
	}
	w := &conn{TCPConn: tcp, raw: raw}
	w.in.attempt = w.in.read
	w.out.attempt = w.out.write
	return w
}

type conn struct {
	*net.TCPConn
	raw     syscall.RawConn
	in, out transfer
}

// transfer is the Read or the Write in progress. A closure would allocate for each call.
type transfer struct {
	mu    sync.Mutex
	buf   []byte
	done  int
	errno syscall.Errno
	// attempt returns false if the socket is not ready.
	attempt func(fd uintptr) bool
}

func (t *transfer) read(fd uintptr) bool {
	t.done, t.errno = call(syscall.SYS_READ, fd, t.buf)
	return t.errno != syscall.EAGAIN
}

func (t *transfer) write(fd uintptr) bool {
	for {
		n, errno := call(syscall.SYS_WRITE, fd, t.buf[t.done:])
		t.done += n
		t.errno = errno
		if errno != 0 || t.done == len(t.buf) {
			return errno != syscall.EAGAIN
		}
	}
}

// Read implements net.Conn.
func (c *conn) Read(p []byte) (int, error) {
	if len(p) == 0 {
		return c.TCPConn.Read(p)
	}
	t := &c.in
	t.mu.Lock()
	defer t.mu.Unlock()
	t.buf = p[:min(len(p), maxRead)]
	err := c.raw.Read(t.attempt)
	t.buf = nil
	if err != nil || t.errno != 0 {
		return 0, c.failure("read", err, t.errno)
	}
	if t.done == 0 {
		return 0, io.EOF
	}
	return t.done, nil
}

// Write implements net.Conn.
func (c *conn) Write(p []byte) (int, error) {
	if len(p) > maxWrite {
		return c.TCPConn.Write(p)
	}
	t := &c.out
	t.mu.Lock()
	defer t.mu.Unlock()
	t.buf = p
	t.done = 0
	err := c.raw.Write(t.attempt)
	t.buf = nil
	if err != nil || t.errno != 0 {
		return t.done, c.failure("write", err, t.errno)
	}
	return t.done, nil
}

// failure returns the error that package net has for a failed wait, or else for errno.
func (c *conn) failure(op string, wait error, errno syscall.Errno) error {
	if wait == nil {
		cause := os.NewSyscallError(op, errno)
		return &net.OpError{Op: op, Net: "tcp", Source: c.LocalAddr(), Addr: c.RemoteAddr(), Err: cause}
	}
	if e, ok := errors.AsType[*net.OpError](wait); ok {
		e.Op = op
	}
	return wait
}
