package hostagent

import (
	"context"
	"net"
	"net/http"
	"net/netip"
	"sync"
)

// connections has the open connections to the servers. The kernel keeps a connection whose local
// address is gone, so a blocking query on it would miss all changes for minutes.
type connections struct {
	open sync.Map // the keys are of type *trackedConn
}

type trackedConn struct {
	net.Conn
	of *connections
}

// Close implements net.Conn.
func (c *trackedConn) Close() error {
	c.of.open.Delete(c)
	return c.Conn.Close()
}

// track adds the future connections of a transport.
func (cs *connections) track(t *http.Transport) {
	dial := t.DialContext
	t.DialContext = func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := dial(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		tracked := &trackedConn{conn, cs}
		cs.open.Store(tracked, nil)
		return tracked, nil
	}
}

// closeFrom closes the connections with a local address.
func (cs *connections) closeFrom(ip netip.Addr) {
	for key := range cs.open.Range {
		if conn := key.(*trackedConn); ipOf(conn.LocalAddr()) == ip {
			_ = conn.Close() // its request gets the error
		}
	}
}

// ipOf returns the IP address of an interface or of one end of a connection.
func ipOf(address net.Addr) netip.Addr {
	var ip netip.Addr
	switch address := address.(type) {
	case *net.IPNet:
		ip, _ = netip.AddrFromSlice(address.IP)
	case *net.TCPAddr:
		ip, _ = netip.AddrFromSlice(address.IP)
	}
	return ip.Unmap()
}
