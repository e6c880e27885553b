package socket

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
)

var errNoPeer = errors.New("no process of this machine has the other end of the connection")

func kernelPeerUser(c net.Conn) (int, error) {
	peer, peerErr := netip.ParseAddrPort(c.RemoteAddr().String())
	own, err := netip.ParseAddrPort(c.LocalAddr().String())
	if err := errors.Join(peerErr, err); err != nil {
		return 0, fmt.Errorf("reading the addresses of the connection: %w", err)
	}
	if peer.Addr().Is4() {
		uid, err := findUser("/proc/net/tcp", tableAddr(peer, 4), tableAddr(own, 4))
		if !errors.Is(err, errNoPeer) {
			return uid, err
		}
	}
	// A socket of IPv6 can also connect to an address of IPv4.
	return findUser("/proc/net/tcp6", tableAddr(peer, 16), tableAddr(own, 16))
}

// tableAddr returns an address of 4 or 16 bytes as the kernel's tables show it.
func tableAddr(a netip.AddrPort, size int) string {
	var text []byte
	ip := a.Addr().As16()
	for word := range slices.Chunk(ip[len(ip)-size:], 4) {
		text = fmt.Appendf(text, "%08X", binary.NativeEndian.Uint32(word))
	}
	return fmt.Sprintf("%s:%04X", text, a.Port())
}

// findUser returns the user of the socket with two addresses in a table of proc_net(5).
func findUser(table, local, remote string) (int, error) {
	f, err := os.Open(table)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	const user, inode = 7, 9
	addresses := " " + local + " " + remote + " "
	lines := bufio.NewScanner(f)
	for lines.Scan() {
		if !strings.Contains(lines.Text(), addresses) {
			continue
		}
		// A socket that its process has closed has no inode, and may show the user 0.
		if fields := strings.Fields(lines.Text()); len(fields) > inode && fields[inode] != "0" {
			return strconv.Atoi(fields[user])
		}
	}
	if err := lines.Err(); err != nil {
		return 0, err
	}
	return 0, errNoPeer
}
