//go:build !windows

package main

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestAHostAgentBeyondLoopbackNeedsAChoiceAboutTokens(t *testing.T) {
	for _, addr := range []string{":8500", "0.0.0.0:8500", "[::]:8500", "172.17.0.1:8500"} {
		addrs := []string{"127.0.0.1:8500", addr}
		assert.ErrorContains(t, (&hostFlags{httpAddrs: addrs}).checkExposure(), addr)
		assert.ErrorContains(t, (&hostFlags{httpsAddrs: addrs}).checkExposure(), addr)
		assert.NoError(t, (&hostFlags{httpAddrs: addrs, tokenFile: "host.token"}).checkExposure())
		assert.NoError(t, (&hostFlags{httpAddrs: addrs, withoutTokens: true}).checkExposure())
	}
	assert.NoError(t, (&hostFlags{httpAddrs: []string{"127.0.0.1:8500", "[::1]:8500"}}).checkExposure())

	code, _, stderr := command(t, nil, "host-agent", "--servers=127.0.0.1:1", "--http-addr=192.0.2.1:0")
	assert.Equal(t, exitUsage, code)
	assert.Contains(t, stderr, "--without-tokens")
}
