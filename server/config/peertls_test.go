package config_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/server/config"
)

// The warnings in the log, in the health and in the metrics depend on PeerOpen.
func TestAPermissiveNodeIsOpen(t *testing.T) {
	c := config.Default()
	c.Raft.BindAddr, c.TLS.ClusterKeyFile = "10.0.0.1:7000", "cluster.key"
	require.False(t, c.PeerOpen())
	c.TLS.Peer.Mode = config.PeerPermissive
	require.True(t, c.PeerOpen())
}
