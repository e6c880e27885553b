package registry

import (
	"net"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/service/request"
)

// clientAt is the origin of a request from an address; "" = from the node's machine.
type clientAt struct {
	request.Origin
	address string
}

func (o clientAt) Remote() bool             { return o.address != "" }
func (o clientAt) Address() (string, error) { return o.address, nil }

// The caller chooses the instance's address, so each target here is that address.
func TestSomeAddressesExceedTheConfinement(t *testing.T) {
	gate := request.NewGate(request.Config{}, nil, nil)
	exceeds := func(from, host string) bool {
		var c request.Caller
		gate.InitCaller(&c, &request.Action{}, clientAt{address: from}, nil)
		check := &record.Check{Kind: record.Check_TCP, Target: net.JoinHostPort(host, "80")}
		return exceedsConfinement(&c, &record.Service{Address: host}, check) != ""
	}
	for _, c := range []struct {
		hosts         []string
		local, remote bool // whether the check of such a caller needs checks: write
	}{
		{[]string{"10.0.0.1", "::ffff:10.0.0.1", "2001:db8::1", "web.example"}, false, false},
		{[]string{"127.0.0.1", "::1", "::ffff:127.0.0.1", "localhost", "0.0.0.0", "::"}, false, true},
		{[]string{"169.254.169.254", "::ffff:169.254.169.254", "fe80::1", "fe80::1%eth0"}, true, true},
		{[]string{"224.0.0.1", "::ffff:224.0.0.1", "ff02::1", "255.255.255.255"}, true, true},
	} {
		for _, host := range c.hosts {
			assert.Equal(t, c.local, exceeds("", host), "%s from the node's machine", host)
			assert.Equal(t, c.remote, exceeds("192.0.2.1", host), "%s from another machine", host)
		}
	}
}
