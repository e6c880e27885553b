package clientenv_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client/clientenv"
	"github.com/neogan74/konsul/internal/security/certs"
	"github.com/neogan74/konsul/internal/security/certs/certstest"
	"github.com/neogan74/konsul/internal/security/nodetls"
)

func TestEveryReaderRefusesADamagedBlock(t *testing.T) {
	pair, err := certstest.New(t).Server([]string{"node.konsul"}, time.Hour)
	require.NoError(t, err)
	write := func(text string) string {
		path := filepath.Join(t.TempDir(), "file.pem")
		require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
		return path
	}
	chain := string(pair.Cert) // it ends with the authority
	key := write(string(pair.Key))
	good := write(chain + "# -----BEGIN a comment\n" + string(pair.Key))
	open := func(cert, authority string) map[string]error {
		errs := map[string]error{}
		_, errs["client"] = clientenv.TLS(clientenv.TLSFlags{ClientCert: cert, ClientKey: key, CACert: authority})
		_, errs["API"] = certs.Open(certs.Options{CertFile: cert, KeyFile: key, ClientCAFile: authority})
		_, errs["node"] = nodetls.Open(nodetls.Config{Cert: cert, Key: key, CA: authority})
		return errs
	}
	for reader, err := range open(good, good) {
		require.NoError(t, err, reader)
	}

	lines := strings.SplitAfter(chain, "\n")
	for damage, text := range map[string]string{
		"truncated":      chain[:100],
		"no first line":  strings.Join(lines[1:], ""),
		"a missing line": strings.Join(slices.Concat(lines[:2], lines[3:]), ""),
		"not base64":     strings.Replace(chain, "\n", "\n!", 1),
		"indented":       " " + strings.Join(lines, " "),
		"no line break":  strings.TrimSpace(chain) + chain,
	} {
		bad := write(chain + text)
		for reader, err := range open(bad, good) {
			assert.ErrorContains(t, err, "PEM block", "chain of the %s: %s", reader, damage)
		}
		for reader, err := range open(good, bad) {
			assert.ErrorContains(t, err, "PEM block", "authorities of the %s: %s", reader, damage)
		}
	}
}
