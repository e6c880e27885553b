package api

import (
	"encoding/binary"
	"fmt"
	"net/http"
	"net/netip"
	"testing"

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
		o := &origin{s: new(Server), r: &http.Request{ProtoMajor: 2, RemoteAddr: netip.AddrPortFrom(ip, 1234).String()}}
		_, err := o.Address()
		require.ErrorContains(t, err, "gateway")
	}
}
