// Package freeport reserves TCP ports for tests. It is separate from testkit because the tests of
// other modules use it, through server/servertest.
package freeport

import (
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"runtime"
	"syscall"
	"testing"
)

// The ports of tests lie below the range that the system gives to outgoing connections.
const firstPort, ports = 12000, 10000

// Reserve returns a free port of 127.0.0.1. No other caller gets it until the test ends, in this
// process or another one, so a server can stop and return to its address.
func Reserve(t testing.TB) int {
	t.Helper()
	var err error
	for range 100 {
		port := firstPort + rand.N(ports)
		var lock net.PacketConn
		lock, err = reserve(port)
		if err == nil {
			t.Cleanup(func() { _ = lock.Close() })
			return port
		}
	}
	t.Fatalf("reserving a port: %v", err)
	return 0
}

// reserve binds a UDP port in a second range as a lock, which the system releases with the process.
func reserve(port int) (net.PacketConn, error) {
	lock, err := net.ListenPacket("udp", fmt.Sprint("127.0.0.1:", port+ports))
	if err != nil {
		return nil, err
	}
	if err := Check(fmt.Sprint("127.0.0.1:", port)); err != nil {
		_ = lock.Close()
		return nil, err
	}
	return lock, nil
}

// Check returns an error unless a server could listen on each IPv4 address and port. It connects to
// none of them. Call it before using a fixed port, or the requests may reach another program.
func Check(addrs ...string) error {
	for _, addr := range addrs {
		at, err := netip.ParseAddrPort(addr)
		if err == nil {
			err = bind(at)
		}
		if err != nil {
			return fmt.Errorf("%s is not free: %w; stop the program that uses it", addr, err)
		}
	}
	return nil
}

// bind binds a socket and closes it. With net.Listen, a child process that another test starts at
// that moment would keep the port until its exec.
func bind(at netip.AddrPort) error {
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	socket, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM, 0)
	if err != nil {
		return err
	}
	defer func() { _ = syscall.Close(socket) }()
	if runtime.GOOS != "windows" { // like net.Listen, ignore connections in TIME_WAIT
		if err := syscall.SetsockoptInt(socket, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1); err != nil {
			return err
		}
	}
	return syscall.Bind(socket, &syscall.SockaddrInet4{Port: int(at.Port()), Addr: at.Addr().As4()})
}
