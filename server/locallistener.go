package server

import (
	"errors"
	"net"
	"net/http"
	"os"
	"sync"
	"syscall"
)

// localListener accepts connections that only this process can make.
type localListener struct {
	conns     chan net.Conn
	closed    chan struct{}
	closeOnce sync.Once
}

func newLocalListener() *localListener {
	return &localListener{conns: make(chan net.Conn), closed: make(chan struct{})}
}

// Accept returns http.ErrServerClosed after Close, because only a stopping node closes it.
func (l *localListener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.conns:
		return conn, nil
	case <-l.closed:
		return nil, http.ErrServerClosed
	}
}

func (l *localListener) Close() error {
	l.closeOnce.Do(func() { close(l.closed) })
	return nil
}

func (l *localListener) Addr() net.Addr { return loopback }

// dial returns a new connection. Its errors look like those of a failed net.Dial, so the client
// knows that it has sent nothing.
func (l *localListener) dial() (net.Conn, error) {
	clientEnd, serverEnd, err := socketPair()
	if err != nil {
		return nil, &net.OpError{Op: "dial", Err: err}
	}
	select {
	case l.conns <- localConn{serverEnd.(*net.UnixConn)}:
		return clientEnd, nil
	case <-l.closed:
		closeAll(clientEnd, serverEnd)
		return nil, &net.OpError{Op: "dial", Err: errClosed}
	}
}

// localConn makes the API treat its client like a program on this machine.
type localConn struct{ *net.UnixConn }

var loopback = &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)}

func (localConn) LocalAddr() net.Addr  { return loopback }
func (localConn) RemoteAddr() net.Addr { return loopback }

// InProcess is for socket.PeerUser.
func (localConn) InProcess() {}

// socketPair returns the ends of a connection. Unlike net.Pipe it has a buffer, without which the
// API would disconnect a watch whose program takes long to handle one event.
func socketPair() (a, b net.Conn, err error) {
	syscall.ForkLock.RLock() // so that no child process inherits the descriptors
	fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
	if err == nil {
		syscall.CloseOnExec(fds[0])
		syscall.CloseOnExec(fds[1])
	}
	syscall.ForkLock.RUnlock()
	if err != nil {
		return nil, nil, os.NewSyscallError("socketpair", err)
	}
	a, errA := socketConn(fds[0])
	b, errB := socketConn(fds[1])
	if err := errors.Join(errA, errB); err != nil {
		closeAll(a, b)
		return nil, nil, err
	}
	return a, b, nil
}

// socketConn returns the connection of a socket, and closes the descriptor.
func socketConn(fd int) (net.Conn, error) {
	file := os.NewFile(uintptr(fd), "socketpair")
	defer file.Close()
	return net.FileConn(file)
}

func closeAll(conns ...net.Conn) {
	for _, conn := range conns {
		if conn != nil {
			_ = conn.Close()
		}
	}
}
