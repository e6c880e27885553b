package cli

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/consul/migrate"
)

// Consul's own commands send the token over HTTPS in this environment.
func TestAnImportHonorsConsulHTTPSSL(t *testing.T) {
	t.Setenv("CONSUL_HTTP_SSL", "true")
	i := consulImport{address: "consul.example:8501"}
	source, err := i.source(new(cobra.Command))
	require.NoError(t, err)
	require.Equal(t, "https", source.Address.Scheme)
}

func TestAnImportFailsIfItsTokenReadsOnlyAPart(t *testing.T) {
	var out strings.Builder
	cmd := new(cobra.Command)
	cmd.SetOut(&out)
	err := copyResult{Report: migrate.Report{Keys: 1, Filtered: true}}.print(cmd, new(kvFlags), false)
	require.ErrorContains(t, err, "the copy is incomplete")
	require.Regexp(t, "^the copy is incomplete.*\ncopied 1 key", out.String())
}
