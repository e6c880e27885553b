package testkit

import (
	"net"
	"strconv"
	"testing"

	"github.com/neogan74/konsul/internal/freeport"
)

// Port reserves a port until the test ends. No other test gets it, in this process or another one,
// so a server can stop and return to its address. A server that never restarts can use port 0.
func Port(t testing.TB) string {
	t.Helper()
	return strconv.Itoa(freeport.Reserve(t))
}

// Addr is Port on 127.0.0.1.
func Addr(t testing.TB) string {
	t.Helper()
	return net.JoinHostPort("127.0.0.1", Port(t))
}
