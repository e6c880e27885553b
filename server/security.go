package server

import (
	"crypto/sha256"
	"fmt"

	"github.com/hashicorp/go-hclog"

	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/internal/security/certs"
	"github.com/neogan74/konsul/internal/security/encryption"
	"github.com/neogan74/konsul/internal/security/nodetls"
	"github.com/neogan74/konsul/internal/security/secretfile"
	"github.com/neogan74/konsul/server/config"
)

// credentials has the node's certificates and secrets, and the first token.
type credentials struct {
	peers      *nodetls.Credentials // to other nodes; nil for plain text
	api        *certs.Files         // to clients; nil without HTTPS
	firstToken [sha256.Size]byte    // hash of the secret in acl.bootstrap_token_file; zero if there is none
	// firstSignInKey is acl.SignInKey of that secret.
	firstSignInKey []byte
}

func openCredentials(cfg *config.Result, log hclog.Logger) (c credentials, err error) {
	c.peers, err = peerCredentials(cfg)
	if err == nil {
		c.api, err = apiCertificates(cfg, log)
	}
	if err == nil && cfg.ACL.BootstrapTokenFile != "" {
		err = c.readFirstToken(cfg.ACL.BootstrapTokenFile)
	}
	return c, secretfile.Explain(err)
}

func (c *credentials) readFirstToken(path string) error {
	secret, err := secretfile.ReadToken(path)
	if err != nil {
		return fmt.Errorf("%w: acl.bootstrap_token_file: %w", config.ErrInvalid, err)
	}
	c.firstToken, c.firstSignInKey = sha256.Sum256([]byte(secret)), acl.SignInKey(secret)
	return nil
}

// reload reads the files again. After an error the old credentials stay in use.
func (c credentials) reload(log hclog.Logger) {
	if c.api != nil {
		c.api.Reload()
	}
	if c.peers == nil {
		return
	}
	changed, err := c.peers.Reload()
	switch {
	case err != nil:
		log.Error("reloading the credentials for other nodes failed; keeping the old ones", "error", err)
	case changed:
		log.Info("the credentials for other nodes have changed")
	}
}

// peerCredentials reads the node's credentials for other nodes; nil for plain text.
func peerCredentials(cfg *config.Result) (*nodetls.Credentials, error) {
	if !cfg.PeerSecured() {
		return nil, nil
	}
	creds, err := nodetls.Open(nodetls.Config{
		ClusterKey: cfg.TLS.ClusterKeyFile,
		Cert:       cfg.TLS.Peer.CertFile,
		Key:        cfg.TLS.Peer.KeyFile,
		CA:         cfg.TLS.Peer.CAFile,
		Permissive: cfg.TLS.Peer.Mode == config.PeerPermissive,
	})
	if err != nil {
		return nil, fmt.Errorf("%w: tls: %w", config.ErrInvalid, err)
	}
	return creds, nil
}

// masterKeys reads the key file; nil if none is configured.
func (s *Server) masterKeys() (*encryption.Keys, error) {
	path := s.cfg.Persistence.Encryption.KeyFile
	if path == "" {
		return nil, nil
	}
	keys, err := encryption.ReadKeyFile(path)
	if err == nil {
		err = secretfile.Check(path)
	}
	if err != nil {
		return nil, secretfile.Explain(fmt.Errorf("%w (persistence.encryption.key_file)", err))
	}
	return keys, nil
}
