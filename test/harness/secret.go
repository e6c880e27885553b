package harness

import (
	"crypto/rand"
	"encoding/base64"
	"math"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/neogan74/konsul/internal/testkit"
)

// NewSecret returns a new line for a file of cluster secrets.
func NewSecret() string {
	secret := make([]byte, 32)
	_, _ = rand.Read(secret) // never fails
	return base64.StdEncoding.EncodeToString(secret) + "\n"
}

// ClusterSecret writes a file with the secret of a new cluster, for KONSUL_TLS_CLUSTER_KEY_FILE.
func ClusterSecret(t testing.TB) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "cluster.key")
	if err := os.WriteFile(path, []byte(NewSecret()), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// SetSecrets writes these secrets to a file for the node. If a running node already has one, it
// reads the file again.
func (n *Node) SetSecrets(lines ...string) {
	n.t.Helper()
	path := filepath.Join(n.Dir, "cluster.key")
	if err := os.WriteFile(path, []byte(strings.Join(lines, "")), 0o600); err != nil {
		n.t.Fatal(err)
	}
	if n.Running() && n.env["KONSUL_TLS_CLUSTER_KEY_FILE"] != "" {
		n.Reload()
	}
	n.env["KONSUL_TLS_CLUSTER_KEY_FILE"] = path
}

// Reload sends SIGHUP, which makes the node read its secrets and certificates again, and waits
// until it has.
func (n *Node) Reload() {
	n.t.Helper()
	reloads := func() int { return strings.Count(n.Log(math.MaxInt), "configuration reloaded") }
	before := reloads()
	if err := n.proc.signal(syscall.SIGHUP); err != nil {
		n.t.Fatal(err)
	}
	testkit.Until(n.t, n.Name+" to reload its configuration", func() bool { return reloads() > before })
}
