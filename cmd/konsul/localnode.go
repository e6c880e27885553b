//go:build !windows

package main

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"os"
	"strconv"

	"github.com/hashicorp/go-hclog"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/cmd/konsul/internal/cli"
	"github.com/neogan74/konsul/internal/backup"
	"github.com/neogan74/konsul/internal/localapi"
	"github.com/neogan74/konsul/internal/security/encryption"
	"github.com/neogan74/konsul/internal/security/secretfile"
	"github.com/neogan74/konsul/internal/snapshot"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/datadir"
	"github.com/neogan74/konsul/raftstore/offline"
	"github.com/neogan74/konsul/server/config"
)

// localNode gives commands the configuration that an agent has in the same environment.
type localNode struct{ env []string }

// KeyFile implements cli.LocalNode.
func (l localNode) KeyFile(configFile string) (string, error) {
	cfg, err := config.LoadPartial(config.Input{File: configFile, Env: l.env})
	if err != nil {
		return "", err
	}
	return cfg.Persistence.Encryption.KeyFile, nil
}

// Restore implements cli.LocalNode.
func (l localNode) Restore(ctx context.Context, to cli.RestoreTarget, src snapshot.Source) (cli.RestoredDir, error) {
	cfg, err := config.LoadPartial(config.Input{File: to.ConfigFile, Env: l.env})
	if err != nil {
		return cli.RestoredDir{}, err
	}
	// The node opens the directory with its own key, which may differ from that of the backup.
	if path := cfg.Persistence.Encryption.KeyFile; path != "" {
		to.Keys, err = encryption.ReadKeyFile(path)
		if err != nil {
			return cli.RestoredDir{}, fmt.Errorf("%w (persistence.encryption.key_file)", err)
		}
	}
	name, err := cli.StatedName()
	if err != nil {
		return cli.RestoredDir{}, err
	}
	counted := &backup.ACLCounter{Source: src}
	id, err := offline.Restore(ctx, raftstore.Config{
		DataDir: to.DataDir, NodeID: cmp.Or(to.NodeID, cfg.Raft.NodeID), Encryption: to.Keys,
		BindAddr: cfg.Raft.BindAddr, AdvertiseAddr: cfg.Raft.AdvertiseAddr,
		Badger: cfg.Persistence.Badger.EngineOptions(), MinFreeSpace: int64(cfg.Persistence.MinFreeSpace),
		SyncWrites: true, Logger: hclog.New(&hclog.LoggerOptions{Name: "konsul", Level: hclog.Warn}),
	}, counted, name)
	if err != nil {
		return cli.RestoredDir{}, datadir.ExplainPermission(to.DataDir, err)
	}
	nodeID, err := datadir.NodeIDOf(to.DataDir)
	return cli.RestoredDir{
		ClusterID: id,
		NodeID:    nodeID,
		Encrypted: to.Keys != nil,
		Access:    describeAccess(cfg, to.DataDir, counted),
	}, err
}

// resetACL is the cli.ResetACL of this program.
func resetACL(dataDir, secretFile string) error {
	var hash []byte
	if secretFile != "" {
		secret, err := secretfile.ReadToken(secretFile)
		if err != nil {
			return secretfile.Explain(fmt.Errorf("--secret-file: %w", err))
		}
		sum := sha256.Sum256([]byte(secret))
		hash = sum[:]
	}
	return offline.ResetACL(raftstore.Config{DataDir: dataDir}, hash)
}

// describeAccess says which tokens a node with cfg accepts on a restored directory. A restore does
// not add the token of acl.bootstrap_token_file to the backup's tokens: it may have been deleted on
// purpose.
func describeAccess(cfg *config.Result, dir string, acl *backup.ACLCounter) string {
	restored := fmt.Sprintf("The backup's tokens (%d) and policies (%d) are restored. ", acl.Tokens, acl.Policies)
	switch {
	case acl.Tokens > 0 && cfg.ACL.Enabled:
		return restored + "Only these tokens are valid; acl.bootstrap_token_file adds none.\n" +
			"If you have no management token among them, run `konsul acl bootstrap --reset --data-dir " +
			wire.ShellQuote(dir) + "` before you start the node, and `konsul acl bootstrap` afterwards."
	case acl.Tokens > 0:
		return restored + "Start the node with acl.enabled set to true, or to false to ignore them."
	case cfg.ACL.Enabled:
		return "The backup has no tokens. " +
			"Create the first one with acl.bootstrap_token_file, or with `konsul acl bootstrap` after the start."
	}
	return ""
}

// configuredEndpoint returns the API of the node that a configuration file and the environment
// describe. file may be empty.
func configuredEndpoint(file string) (localapi.Endpoint, error) {
	cfg, err := config.LoadPartial(config.Input{File: file, Env: os.Environ()})
	if err != nil {
		return localapi.Endpoint{}, err
	}
	// The recorded address also reflects the node's flags. The default directory is relative, so
	// it may belong to another node.
	if dir := cfg.Persistence.DataDir; dir != config.Default().Persistence.DataDir {
		if node, err := localapi.Read(dir); err == nil {
			return node, nil
		}
	}
	// The address has no scheme, so the client uses HTTPS if it has TLS settings.
	addr := localapi.Reachable(cfg.HTTP.Host, strconv.Itoa(cfg.HTTP.Port))
	return localapi.Endpoint{Addr: addr, CertFile: cfg.TLS.CertFile, KeyFile: cfg.TLS.KeyFile}, nil
}
