package main

import (
	"context"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

// Several nodes on one machine start with the defaults. An address that was configured must be
// free.
func TestDNSAddressInUse(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	a := newTestAgent(t, func(string) { cancel() })
	a.cfg.DNS.Addr = "127.0.0.1:" + takenPort(t) // replaces the default; the option is not set
	require.NoError(t, a.run(ctx))
	require.Contains(t, fmt.Sprint(a.p.stderr), "[WARN]  konsul.dns: this node answers no DNS queries")

	n, _ := launch(t, nil, "--data-dir="+t.TempDir(), "--dns-addr=127.0.0.1:"+takenPort(t))
	require.Equal(t, 1, n.wait())
	require.Contains(t, n.stderr.String(), "dns.addr")
	require.Contains(t, n.stderr.String(), "address already in use")
}
