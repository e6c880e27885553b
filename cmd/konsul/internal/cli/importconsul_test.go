package cli

import (
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"
)

// Consul's own commands send the token over HTTPS in this environment.
func TestAnImportHonorsConsulHTTPSSL(t *testing.T) {
	t.Setenv("CONSUL_HTTP_SSL", "true")
	i := consulImport{address: "consul.example:8501"}
	source, err := i.source(new(cobra.Command))
	require.NoError(t, err)
	require.Equal(t, "https", source.Address.Scheme)
}
