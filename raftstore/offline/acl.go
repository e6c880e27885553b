package offline

import (
	"fmt"

	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/datadir"
)

// ResetACL makes the cluster accept one more first token (command.Acl_BOOTSTRAP), for the case that
// all management tokens are lost. It leaves a request in the data directory cfg.DataDir of a node
// that is not running; the node proposes the reset after its next start. Policies and tokens stay.
// Unless hash is nil, the secret with this SHA-256 becomes that token. Durable on return; it
// replaces an earlier request. Errors: ErrLocked, ErrBadConfig.
func ResetACL(cfg raftstore.Config, hash []byte) error {
	if err := datadir.CheckFormat(cfg.DataDir); err != nil {
		return err
	}
	if err := datadir.CheckOwner(cfg.DataDir, false); err != nil {
		return err
	}
	if datadir.ClusterIDOf(cfg.DataDir) == "" {
		return fmt.Errorf("%w: %s is not the data directory of a member", raftstore.ErrBadConfig, cfg.DataDir)
	}
	lock, err := datadir.Lock(cfg.DataDir)
	if err != nil {
		return err
	}
	defer lock.Close()
	return datadir.RequestACLReset(cfg.DataDir, hash)
}
