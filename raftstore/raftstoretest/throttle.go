package raftstoretest

import (
	"net"
	"time"

	"github.com/neogan74/konsul/internal/peer"
)

// Throttle returns a Config.Wrap with which a node receives at most this many bytes a second on
// each connection.
func Throttle(bytesPerSecond int) peer.WrapFunc {
	return func(conn net.Conn, _ string) (net.Conn, error) {
		return &throttled{Conn: conn, rate: bytesPerSecond}, nil
	}
}

type throttled struct {
	net.Conn
	rate int
}

func (c *throttled) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b[:min(len(b), c.rate/10)])
	time.Sleep(time.Duration(n) * time.Second / time.Duration(c.rate))
	return n, err
}
