package ui

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/neogan74/konsul/client/wire"
)

func TestLinksToMembersKeepHTTPS(t *testing.T) {
	u := new(Console)
	assert.Equal(t, "http://h:1", u.urlOf(wire.Peer{APIAddress: "h:1"}, false))
	assert.Equal(t, "https://h:1", u.urlOf(wire.Peer{APIAddress: "https://h:1"}, true))
	assert.Empty(t, u.urlOf(wire.Peer{APIAddress: "h:1"}, true))
	assert.Empty(t, u.urlOf(wire.Peer{}, false))
}
