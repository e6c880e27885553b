package server

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/neogan74/konsul/raftstore/datadir"
	"github.com/neogan74/konsul/server/config"
)

// checkDataDir refuses a data directory that this user, version or configuration must not open.
// It only reads.
func checkDataDir(cfg *config.Result) error {
	if cfg.InMemory() {
		return nil
	}
	dir := cfg.Persistence.DataDir
	if err := datadir.CheckUser(dir); err != nil {
		return err
	}
	if err := datadir.CheckFormat(dir); err != nil {
		return err
	}
	if cfg.TokensUndecided() && datadir.TokensOf(dir) == datadir.TokensRequired {
		return droppedTokens(cfg)
	}
	info, err := os.Stat(dir)
	isShared := err == nil && info.Mode().Perm()&0o077 != 0
	if !isShared { // prepareDataDir creates a missing directory, and reports other errors
		return nil
	}
	// It may be a home directory or /tmp by mistake, and other users would lose access to it.
	if other := foreignFile(dir); other != "" {
		return fmt.Errorf("%w: persistence.data_dir (%s): %s is accessible to other users and contains %s, which does "+
			"not belong to Konsul; give the node a directory of its own",
			config.ErrInvalid, cfg.Source("persistence.data_dir"), dir, other)
	}
	return nil
}

// prepareDataDir creates the data directory, or makes an existing one accessible to its owner only,
// because it may have all values unencrypted.
func prepareDataDir(cfg *config.Result, log hclog.Logger) error {
	if cfg.InMemory() {
		return nil
	}
	if err := checkDataDir(cfg); err != nil {
		return err
	}
	dir := cfg.Persistence.DataDir
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return fmt.Errorf("creating the data directory (persistence.data_dir): %w", datadir.ExplainPermission(dir, err))
	}
	info, err := os.Stat(dir)
	if err != nil {
		return fmt.Errorf("checking the data directory (persistence.data_dir): %w", err)
	}
	if info.Mode().Perm()&0o077 == 0 {
		return nil
	}
	err = os.Chmod(dir, 0o700)
	if errors.Is(err, os.ErrPermission) {
		// The directory belongs to another user, who decides about its mode.
		log.Warn("other users can read the data directory, and this user cannot change its mode",
			"dir", dir, "mode", info.Mode().Perm().String())
		return nil
	}
	if err != nil {
		return fmt.Errorf("restricting access to the data directory (persistence.data_dir): %w", err)
	}
	log.Warn("other users could read the data directory; changed its mode to 0700",
		"dir", dir, "was", info.Mode().Perm().String())
	return nil
}

// predecessorTimeout bounds the wait for another node on the data directory that is still stopping.
// If that node does not stop, the error comes this much later.
const predecessorTimeout = 5 * time.Second

// awaitPredecessor waits for the previous node on the data directory to stop, so that `kill PID;
// konsul` works as a restart. It ignores errors, which occur again when the directory is opened.
func awaitPredecessor(cfg *config.Result, log hclog.Logger) {
	if cfg.InMemory() {
		return
	}
	begin := time.Now()
	logged := false
	for {
		lock, err := datadir.Lock(cfg.Persistence.DataDir)
		if err == nil {
			_ = lock.Close()
		}
		if !errors.Is(err, datadir.ErrLocked) || time.Since(begin) > predecessorTimeout {
			return
		}
		if !logged {
			log.Info("waiting for the node that is running on the data directory to stop",
				"dir", cfg.Persistence.DataDir, "at_most", predecessorTimeout)
			logged = true
		}
		time.Sleep(20 * time.Millisecond)
	}
}

// foreignFile returns the name of a file in dir that is not from a node; "" if there is none or dir
// is a data directory, also an unfinished one. The lost+found of an empty file system does not
// count.
func foreignFile(dir string) string {
	if _, err := os.Stat(filepath.Join(dir, "node-id")); err == nil || datadir.Complete(dir) != nil {
		return ""
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return ""
	}
	for _, e := range entries {
		if !datadir.Exempt(e.Name()) {
			return e.Name()
		}
	}
	return ""
}
