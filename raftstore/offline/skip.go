package offline

import (
	"errors"
	"fmt"

	"github.com/neogan74/konsul/internal/disk/statefile"
	"github.com/neogan74/konsul/internal/security/encryption"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/datadir"
	"github.com/neogan74/konsul/raftstore/internal/startup"
)

// Skip marks a log entry as skipped on the node with the data directory cfg.DataDir,
// which is not running: the entry will have no effect there. It is for an entry that no
// version can apply. It must be marked on every node that has it: others refuse a node that
// does not skip the same entries. Durable on return; repeating it changes nothing. Errors:
// ErrLocked, ErrBadConfig, ErrDamaged.
func Skip(cfg raftstore.Config, index uint64) error {
	dir := cfg.DataDir
	lock, err := datadir.Lock(dir)
	if err != nil {
		return err
	}
	defer lock.Close()
	if err := maySkip(cfg, index); err != nil {
		return err
	}
	id, err := datadir.Load(dir, "")
	if err != nil {
		return err
	}
	return id.Skip(index)
}

// maySkip refuses an index that this node's checkpoint covers, or that a later entry may get.
func maySkip(cfg raftstore.Config, index uint64) error {
	if datadir.ClusterIDOf(cfg.DataDir) == "" {
		return fmt.Errorf("%w: %s is not the data directory of a member", raftstore.ErrBadConfig, cfg.DataDir)
	}
	cp, err := startup.ReadCheckpoint(cfg.DataDir)
	if err != nil && !errors.Is(err, statefile.ErrDamaged) {
		return err
	}
	if index == 0 || (cp != nil && index <= cp.Index) {
		return fmt.Errorf("%w: entry %d was applied on this node: it cannot be skipped", raftstore.ErrBadConfig, index)
	}
	keys, _, err := encryption.OpenDirectory(cfg.DataDir, cfg.Encryption, false)
	if err != nil {
		return err
	}
	logs, err := startup.OpenLog(cfg.Files(), keys)
	if err != nil {
		return err
	}
	last, err := logs.LastIndex()
	err = errors.Join(err, logs.Close())
	if err != nil {
		return fmt.Errorf("reading log: %w", err)
	}
	if index > last {
		return fmt.Errorf("%w: the log of this node ends at %d, before entry %d: start the other nodes and run `konsul cluster reset` for this one; "+
			"it adopts their skipped entries when it joins", raftstore.ErrBadConfig, last, index)
	}
	return nil
}
