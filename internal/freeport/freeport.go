// Package freeport reserves TCP ports for tests. It is separate from testkit because the tests of
// other modules use it, through server/servertest.
package freeport

import (
	"fmt"
	"math/rand/v2"
	"net"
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
//
// It dials the port to detect other programs. Listening on the port instead would not be safe: a
// child process that another test starts at that moment keeps the socket open until its exec.
func reserve(port int) (net.PacketConn, error) {
	lock, err := net.ListenPacket("udp", fmt.Sprint("127.0.0.1:", port+ports))
	if err != nil {
		return nil, err
	}
	if conn, err := net.Dial("tcp", fmt.Sprint("127.0.0.1:", port)); err == nil {
		_, _ = conn.Close(), lock.Close()
		return nil, fmt.Errorf("another program listens on port %d", port)
	}
	return lock, nil
}
