package server

import (
	"crypto/rand"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/security/certs/certstest"
	"github.com/neogan74/konsul/internal/security/login/logintest"
	"github.com/neogan74/konsul/internal/security/nodetls"
	"github.com/neogan74/konsul/internal/testkit"
)

func peerFiles(t *testing.T, ca *certstest.Authority, age time.Duration) []string {
	t.Helper()
	pair, err := ca.Server([]string{"n1", nodetls.Name}, age)
	require.NoError(t, err)
	files := ca.Write("n1", pair)
	return []string{
		"KONSUL_RAFT_NODE_ID=n1", "KONSUL_TLS_PEER_CERT_FILE=" + files.Cert, "KONSUL_TLS_PEER_KEY_FILE=" + files.Key,
		"KONSUL_TLS_PEER_CA_FILE=" + ca.File,
	}
}

// daysLeft returns the metric of the expiry by use, as a rounded number of days from now.
func (n *testNode) daysLeft() map[string]int {
	n.t.Helper()
	families, err := n.metrics.Gather()
	require.NoError(n.t, err)
	days := map[string]int{}
	for _, family := range families {
		if family.GetName() != "konsul_tls_certificate_expiry_timestamp_seconds" {
			continue
		}
		for _, m := range family.Metric {
			left := time.Until(time.Unix(int64(m.Gauge.GetValue()), 0))
			days[m.Label[0].GetValue()] = int(left.Hours()+12) / 24
		}
	}
	return days
}

func TestANodeReportsTheExpiryOfEveryCertificate(t *testing.T) {
	t.Parallel()
	const day = 24 * time.Hour
	ca := certstest.New(t)
	api := ca.Node("api")
	secret, secretFile := rand.Text()+rand.Text(), filepath.Join(t.TempDir(), "token")
	require.NoError(t, os.WriteFile(secretFile, []byte(secret), 0o600))
	n := start(t, peerFiles(t, ca, 13*day), "--data-dir="+t.TempDir(), "--acl-enabled",
		"--acl-bootstrap-token-file="+secretFile,
		"--tls-cert-file="+api.Cert, "--tls-key-file="+api.Key, "--tls-client-ca-file="+ca.User("clients", 15*day).Cert)
	admin := n.Client().WithToken(secret)
	for name, age := range map[string]time.Duration{"a": 30 * day, "b": 2 * day} {
		issuer, err := ca.Client("issuer", age)
		require.NoError(t, err)
		rule := apitest.LoginRule(logintest.New(), "read-only")
		rule.Keys, rule.CA = "", string(issuer.Cert)
		testkit.Eventually(t, "a login rule", func() error {
			_, err := admin.ACL().SetLoginRule(t.Context(), name, rule)
			return err
		})
	}
	warnings := func() string {
		health, err := admin.Admin().Health(testkit.Context(t))
		require.NoError(t, err)
		return strings.Join(health.Warnings, "; ")
	}
	require.Equal(t, map[string]int{"api": 0, "client_ca": 15, "peer": 13, "peer_ca": 3650, "login_ca": 2},
		n.daysLeft())
	require.Regexp(t, `tls.cert_file expires.*"CN=n1" in tls.peer.cert_file expires.*the login rule b expires`,
		warnings())
	require.NotContains(t, warnings(), "ca_file")
	n.logs("tls.peer.cert_file expires")

	peerFiles(t, ca, 90*day)
	require.Equal(t, 13, n.daysLeft()["peer"], "the old certificate is still in use")
	n.ReloadCredentials()
	require.Equal(t, 90, n.daysLeft()["peer"])
	require.NotContains(t, warnings(), "tls.peer")
}

func TestAnExpiredCertificateForOtherNodesDegradesTheNode(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	ca := certstest.New(t)
	n := start(t, peerFiles(t, ca, 48*time.Hour), "--persistence-enabled=false")
	testkit.Until(t, "a reload before the expiry", func() bool {
		peerFiles(t, ca, time.Second)
		n.ReloadCredentials()
		return n.daysLeft()["peer"] == 0
	})
	testkit.Until(t, "the status degraded", func() bool {
		health, err := n.Client().Admin().Health(t.Context())
		return err == nil && health.Status == wire.NodeDegraded && strings.Contains(health.Reason, "tls.peer.cert_file")
	})
	require.Contains(t, n.body("/health"), "tls.peer.cert_file expired at")

	peerFiles(t, ca, 1000*time.Hour)
	n.ReloadCredentials()
	require.NotContains(t, n.body("/health"), "certificate")
}
