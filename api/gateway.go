package api

import (
	"bufio"
	"encoding/binary"
	"encoding/hex"
	"io"
	"net/netip"
	"os"
	"strings"
)

// maxRouteBytes bounds how much of a routing table is read. A router has a million routes.
const maxRouteBytes = 1 << 20

// defaultGateways returns the gateways of the default routes. Only Linux has these files, and
// containers run on Linux.
func defaultGateways() (all []netip.Addr) {
	for _, path := range []string{"/proc/net/route", "/proc/net/ipv6_route"} {
		f, err := os.Open(path)
		if err != nil {
			continue
		}
		for lines := bufio.NewScanner(io.LimitReader(f, maxRouteBytes)); lines.Scan(); {
			if ip, ok := defaultGateway(lines.Text()); ok {
				all = append(all, ip)
			}
		}
		_ = f.Close()
	}
	return all
}

// defaultGateway returns the gateway in a line of either table, if its prefix has the length 0.
func defaultGateway(line string) (netip.Addr, bool) {
	var ip []byte
	switch f := strings.Fields(line); {
	case len(f) == 11 && f[7] == "00000000": // IPv4, as a number in the machine's byte order
		if b, _ := hex.DecodeString(f[2]); len(b) == 4 {
			ip = binary.NativeEndian.AppendUint32(nil, binary.BigEndian.Uint32(b))
		}
	case len(f) == 10 && f[1] == "00":
		ip, _ = hex.DecodeString(f[4])
	}
	return netip.AddrFromSlice(ip)
}
