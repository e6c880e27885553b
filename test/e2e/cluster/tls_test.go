//go:build e2e

package cluster

import (
	"crypto/tls"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/neogan74/konsul/internal/security/certs/certstest"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

// secured starts three nodes that share a secret.
func secured(t *testing.T, secret string) *harness.Cluster {
	t.Helper()
	c := harness.New(t, harness.Options{Nodes: 3, Env: stableSettings()})
	for _, n := range c.Nodes {
		n.SetSecrets(secret)
		n.Start()
	}
	c.WaitReady(testkit.Timeout)
	return c
}

func clusterOf(t *testing.T, n *harness.Node) string {
	t.Helper()
	s, err := n.Status(testkit.Context(t))
	if err != nil {
		t.Fatal(err)
	}
	return s.ClusterID
}

func TestANodeWithAnotherSecretStaysOut(t *testing.T) {
	harness.Parallel(t)
	c := secured(t, harness.NewSecret())
	nonMember := c.AddNode()
	nonMember.SetSecrets(harness.NewSecret())
	nonMember.Start()
	if err := nonMember.TryReady(testkit.Size(5*time.Second, 20*time.Second)); err == nil {
		t.Fatal("it is a member")
	}
	mustPut(t, c.Nodes[0], "k", "v")
	testkit.Until(t, "the reason in a log", func() bool {
		return strings.Contains(nonMember.Log(1<<20)+c.Leader().Log(1<<20), "certificate")
	})
}

// The secret is replaced on three nodes without an effect on the load.
func TestSecretsAreReplacedUnderLoad(t *testing.T) {
	harness.Parallel(t)
	old, next := harness.NewSecret(), harness.NewSecret()
	c := secured(t, old)
	load := c.StartWriters("load/", 6, 200)
	for _, lines := range [][]string{{old, next}, {next, old}, {next}} {
		for _, n := range c.Nodes {
			n.SetSecrets(lines...)
			load.Run(t, testkit.Size(0, 2*time.Second))
		}
	}
	harness.Hold(t.Context(), testkit.Size(0, 17*time.Second)) // connections with the old secret have ended
	load.Stop()
	load.NoWrongErrors(t)
	if len(load.Errors) > 0 {
		t.Errorf("writers have met %v", load.Errors)
	}
	c.Verify(t, load.Ledger)
	late := c.AddNode()
	late.SetSecrets(old)
	late.Start()
	if late.TryReady(5*time.Second) == nil {
		t.Error("the old secret is still accepted")
	}
	late.Kill9()
	late.SetSecrets(next)
	late.Start()
	late.WaitReady(testkit.Timeout)
	for _, n := range c.Nodes {
		for _, secret := range []string{old, next} {
			if strings.Contains(n.Log(64<<20), strings.TrimSpace(secret)) {
				t.Errorf("the log of %s has a secret in it", n.Name)
			}
		}
	}
}

// setCertificate gives a node a new certificate of the first authority. The node trusts all of
// them.
func setCertificate(t *testing.T, n *harness.Node, trusted ...*certstest.Authority) {
	t.Helper()
	pair, err := trusted[0].Server([]string{n.Name, "node.konsul"}, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	var authorities []byte
	for _, a := range trusted {
		text, err := os.ReadFile(a.File)
		if err != nil {
			t.Fatal(err)
		}
		authorities = slices.Concat(authorities, text)
	}
	for name, text := range map[string][]byte{"CERT": pair.Cert, "KEY": pair.Key, "CA": authorities} {
		file := filepath.Join(n.Dir, name+".pem")
		if err := os.WriteFile(file, text, 0o600); err != nil {
			t.Fatal(err)
		}
		n.SetEnv("KONSUL_TLS_PEER_"+name+"_FILE", file)
	}
}

// The authority and the certificates of three nodes are replaced under load, as
// docs/tls.md#node-certificates says.
func TestCertificatesAreReplacedUnderLoad(t *testing.T) {
	harness.Parallel(t)
	old, next := certstest.New(t), certstest.New(t)
	c := harness.New(t, harness.Options{Nodes: 3})
	for _, n := range c.Nodes {
		n.SetEnv("KONSUL_RAFT_NODE_ID", n.Name)
		setCertificate(t, n, old)
		n.Start()
	}
	c.WaitReady(testkit.Timeout)
	load := c.StartWriters("load/", 6, 200)
	for _, trusted := range [][]*certstest.Authority{{old, next}, {next, old}, {next}} {
		for _, n := range c.Nodes {
			setCertificate(t, n, trusted...)
			n.Reload()
			load.Run(t, testkit.Size(0, 2*time.Second))
		}
	}
	harness.Hold(t.Context(), testkit.Size(0, 17*time.Second)) // connections with the old certificates have ended
	load.Stop()
	load.NoWrongErrors(t)
	c.Nodes[0].Restart() // it has never had the old authority then
	c.WaitReady(testkit.Timeout)
	c.Verify(t, load.Ledger)

	// A valid certificate does not help with an older version of TLS.
	cfg := next.Trust(next.Node("node.konsul"))
	cfg.ServerName = "node.konsul"
	for version, want := range map[uint16]bool{tls.VersionTLS13: true, tls.VersionTLS12: false} {
		cfg.MaxVersion = version
		conn, err := tls.Dial("tcp", c.Nodes[1].Raft, cfg)
		if err == nil {
			_ = conn.Close()
		}
		if (err == nil) != want {
			t.Errorf("%s: error %v", tls.VersionName(version), err)
		}
	}
}

// A cluster in plain text switches to TLS under load.
func TestFromPlainTextToTLS(t *testing.T) {
	harness.Parallel(t)
	c := harness.Start(t, harness.Options{Nodes: 3})
	load := c.StartWriters("load/", 6, 200)
	secret := harness.NewSecret()
	for _, mode := range []string{"permissive", ""} {
		for _, n := range c.Nodes {
			n.Stop()
			n.SetSecrets(secret)
			n.SetEnv("KONSUL_TLS_PEER_MODE", mode)
			n.Start()
			n.WaitReady(testkit.Timeout)
		}
	}
	load.Stop()
	load.NoWrongErrors(t)
	c.Verify(t, load.Ledger)
	for _, n := range c.Nodes {
		if got := say(t, n, forgedVote(clusterOf(t, n), "n", 1)); len(got) > 0 {
			t.Errorf("%s still answers in plain text: %q", n.Name, got)
		}
	}
}
