package command_test

import (
	"net/netip"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/neogan74/konsul/fsm/command"
)

func TestMayConnect(t *testing.T) {
	for _, c := range []struct {
		addresses           []string
		byName, byLocalhost bool // whether a target with such a host may connect to them
	}{
		{[]string{"10.0.0.1", "192.0.2.1", "::ffff:10.0.0.1", "2001:db8::1", "fd00::1"}, true, true},
		{[]string{"127.0.0.1", "127.1.2.3", "::1", "::ffff:127.0.0.1"}, false, true},
		{[]string{"0.0.0.0", "::", "::ffff:0.0.0.0"}, false, true},
		{[]string{"169.254.169.254", "::ffff:169.254.169.254", "fe80::1", "fe80::1%eth0"}, false, false},
		{[]string{"224.0.0.1", "::ffff:224.0.0.1", "ff02::1", "255.255.255.255"}, false, false},
	} {
		for _, address := range c.addresses {
			ip := netip.MustParseAddr(address)
			assert.Equal(t, c.byName, command.MayConnect("web.example", ip), "web.example is %s", ip)
			assert.Equal(t, c.byLocalhost, command.MayConnect("localhost", ip), "localhost is %s", ip)
			assert.Equal(t, c.byLocalhost, command.MayConnect(address, ip), "the target is %s", ip)
		}
	}
}

func TestShownTarget(t *testing.T) {
	for target, want := range map[string]string{
		"http://h:1/ok":                          "http://h:1/ok",
		"[::1]:80":                               "[::1]:80",
		"http://user:secret@h:1/ok":              "http://xxxxx@h:1/ok",
		"http://secret@h/":                       "http://xxxxx@h/",
		"https://h/ok?token=secret&b=secret%3d#": "https://h/ok?token=xxxxx&b=xxxxx",
		"http://h/?a=1;token=secret":             "http://h/?a=xxxxx",
		"http://h/?secret":                       "http://h/?xxxxx",
		"http://h/?token=secret=secret&secret":   "http://h/?token=xxxxx&xxxxx",
		"http://h/#secret":                       "http://h/",
		"http://user:secret@h:x/":                "not shown: it is not a URL and may have secrets",
	} {
		if got := command.ShownTarget(target); got != want {
			t.Errorf("%s is shown as %s, want %s", target, got, want)
		}
	}
}
