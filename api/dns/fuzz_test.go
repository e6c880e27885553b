package dns_test

import (
	"net"
	"testing"
	"time"

	wire "github.com/miekg/dns"

	"github.com/neogan74/konsul/api/dns"
	"github.com/neogan74/konsul/internal/testkit"
)

// FuzzPackets sends broken packets. They change nothing: the state stays, and the next question
// gets its answer. No answer is larger than its question allows.
func FuzzPackets(f *testing.F) {
	r := start(f, dns.Config{})
	r.view()
	for _, name := range []string{
		"web.service.consul.", `\000\255.web.service.dc1.dc.consul.`, "_web._tcp.service.consul.", "alpha.node.consul.",
		"consul.", ".", "0a000001.addr.consul.",
	} {
		for _, qtype := range []uint16{wire.TypeA, wire.TypeSRV, wire.TypeANY, wire.TypeAXFR, 0} {
			m := new(wire.Msg).SetQuestion(name, qtype)
			m.SetEdns0(4096, true)
			b, err := m.Pack()
			if err != nil {
				f.Fatal(err)
			}
			f.Add(b)
			f.Add(b[:len(b)/2])
		}
	}
	f.Add([]byte{})
	conn, err := net.Dial("udp", r.addr)
	if err != nil {
		f.Fatal(err)
	}
	f.Cleanup(func() { conn.Close() })
	before := r.node.Published()
	answer := make([]byte, 65536)
	f.Fuzz(func(t *testing.T, packet []byte) {
		if _, err := conn.Write(packet); err != nil {
			t.Skip(err) // larger than a packet can be
		}
		marker := new(wire.Msg).SetQuestion("alpha.node.consul.", wire.TypeA)
		b, err := marker.Pack()
		if err != nil {
			t.Fatal(err)
		}
		if _, err := conn.Write(b); err != nil {
			t.Fatal(err)
		}
		_ = conn.SetReadDeadline(time.Now().Add(testkit.Timeout))
		for {
			n, err := conn.Read(answer)
			if err != nil {
				t.Fatalf("no answer after the packet %q: %v", packet, err)
			}
			if n > 1232 {
				t.Fatalf("%d bytes after the packet %q", n, packet)
			}
			var got wire.Msg
			if got.Unpack(answer[:n]) == nil && got.Id == marker.Id && len(got.Answer) == 1 {
				break
			}
		}
		if now := r.node.Published(); now != before {
			t.Fatalf("the state changed from %d to %d", before, now)
		}
	})
}
