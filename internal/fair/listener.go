package fair

import (
	"net"
	"sync"
)

// Limit returns a listener on l with at most limit open connections. Its Accept never waits for
// one to end: the connections of one address would then fill the kernel's queue before all others.
func Limit(l net.Listener, limit int) net.Listener { return &listener{Listener: l, limit: limit} }

type listener struct {
	net.Listener
	limit int

	mu   sync.Mutex
	open Set[*conn]
}

func (l *listener) Accept() (net.Conn, error) {
	nc, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	c := &conn{nc, l}
	l.mu.Lock()
	displaced, ok := l.open.Displace(c, Client("", nc.RemoteAddr().String()), l.limit)
	l.mu.Unlock()
	if ok {
		_ = displaced.Conn.Close()
	}
	return c, nil
}

type conn struct {
	net.Conn
	l *listener
}

func (c *conn) Close() error {
	c.l.mu.Lock()
	c.l.open.Remove(c)
	c.l.mu.Unlock()
	return c.Conn.Close()
}
