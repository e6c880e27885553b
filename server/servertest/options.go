package servertest

import (
	"crypto/rand"
	"os"
	"path/filepath"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/security/encryption"
	"github.com/neogan74/konsul/server/config"
)

// Option configures [New] and [NewCluster]. Options apply in their order.
type Option struct{ apply func(*Cluster) }

// WithConfig calls edit with the options of each node before its first start. Raft.NodeID
// identifies the node. The API must remain reachable at its port on 127.0.0.1.
func WithConfig(edit func(*config.Config)) Option {
	return Option{func(c *Cluster) { c.editNodes = append(c.editNodes, edit) }}
}

// WithClientConfig calls edit with the configuration of each client, for example to set TLS or a
// shorter RetryTimeout.
func WithClientConfig(edit func(*client.Config)) Option {
	return Option{func(c *Cluster) { c.editClients = append(c.editClients, edit) }}
}

// WithTokens makes the nodes require tokens. The clients get a management token, with which the
// test can create policies and other tokens.
func WithTokens() Option { return Option{(*Cluster).enableTokens} }

func (c *Cluster) enableTokens() {
	c.token = rand.Text() + rand.Text() // a secret needs 32 characters
	tokenFile := c.writeSecret(c.token)
	keyFile := c.writeSecret(encryption.NewKeyLine())
	c.editNodes = append(c.editNodes, func(o *config.Config) {
		o.ACL.Enabled = true
		o.ACL.BootstrapTokenFile = tokenFile
		o.TLS.ClusterKeyFile = keyFile
	})
}

func (c *Cluster) writeSecret(secret string) (path string) {
	path = filepath.Join(c.t.TempDir(), "secret")
	if err := os.WriteFile(path, []byte(secret), 0o600); err != nil {
		c.t.Fatalf("servertest: %v", err)
	}
	return path
}
