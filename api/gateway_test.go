package api

import (
	"encoding/binary"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"syscall"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"
)

func TestGatewaysInRoutingTables(t *testing.T) {
	const zero = "00000000000000000000000000000000"
	gateway := fmt.Sprintf("%08X", binary.NativeEndian.Uint32([]byte{172, 17, 0, 1}))
	var got []string
	for _, line := range []string{
		"Iface\tDestination\tGateway \tFlags\tRefCnt\tUse\tMetric\tMask\t\tMTU\tWindow\tIRTT",
		"eth0\t00000000\t" + gateway + "\t0003\t0\t0\t0\t00000000\t0\t0\t0",
		"eth0\t000200C0\t" + gateway + "\t0003\t0\t0\t0\t00FFFFFF\t0\t0\t0",
		zero + " 00 " + zero + " 00 fd000000000000000000000000000001 00000400 00000002 00000000 00000003 eth0",
		zero + " 40 " + zero + " 00 fd000000000000000000000000000002 00000400 00000002 00000000 00000003 eth0",
	} {
		if ip, ok := defaultGateway(line); ok {
			got = append(got, ip.String())
		}
	}
	require.Equal(t, []string{"172.17.0.1", "fd00::1"}, got)
}

func TestAGatewayIsNotTheAddressOfACaller(t *testing.T) {
	for _, ip := range defaultGateways() {
		if !ip.IsGlobalUnicast() {
			continue
		}
		s := &Server{machine: newMachine(hclog.NewNullLogger())}
		o := &origin{s: s, r: &http.Request{ProtoMajor: 2, RemoteAddr: netip.AddrPortFrom(ip, 1234).String()}}
		_, err := o.Address()
		require.ErrorContains(t, err, "gateway")
	}
}

func TestGatewaysAreKnownWhileTheAddressesCannotBeListed(t *testing.T) {
	gateway := netip.MustParseAddr("192.0.2.1")
	var log strings.Builder
	m := machine{
		listAddresses: func() ([]net.Addr, error) { return nil, syscall.EAFNOSUPPORT },
		listGateways:  func() []netip.Addr { return []netip.Addr{gateway} },
		log:           hclog.New(&hclog.LoggerOptions{Output: &log}),
	}
	require.True(t, m.isGateway(gateway))
	require.Contains(t, log.String(), "AF_NETLINK")
}
