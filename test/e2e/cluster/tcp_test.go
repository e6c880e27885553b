//go:build e2e

package cluster

import (
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"net"
	"net/netip"
	"os"
	"strings"
)

// peerHasIt reports whether the other end of the connection is
// still ESTABLISHED (or half closed by this end), from /proc/net/tcp. After a server has closed
// the connection of a peer that does not read, the state is FIN_WAIT or the entry is gone.
func peerHasIt(conn net.Conn) bool {
	server, client := procAddr(conn.RemoteAddr().String()), procAddr(conn.LocalAddr().String())
	b, err := os.ReadFile("/proc/net/tcp")
	if err != nil {
		return true
	}
	for line := range strings.Lines(string(b)) {
		f := strings.Fields(line)
		if len(f) > 3 && f[1] == server && f[2] == client && (f[3] == "01" || f[3] == "08") { // addresses, state
			return true
		}
	}
	return false
}

// procAddr formats an IPv4 address as /proc/net/tcp does on a little-endian machine.
func procAddr(addr string) string {
	a := netip.MustParseAddrPort(addr)
	ip := a.Addr().As4()
	binary.LittleEndian.PutUint32(ip[:], binary.BigEndian.Uint32(ip[:]))
	return strings.ToUpper(hex.EncodeToString(ip[:])) + fmt.Sprintf(":%04X", a.Port())
}
