//go:build !windows

package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/neogan74/konsul/internal/config"
	"github.com/neogan74/konsul/internal/ioerr"
	"github.com/neogan74/konsul/raftstore/datadir"
)

// prepareDataDir creates the data directory, or makes an existing one accessible to its owner only,
// because it may have all values unencrypted.
func prepareDataDir(cfg *config.Result, log hclog.Logger) error {
	if cfg.InMemory() {
		return nil
	}
	dir := cfg.Persistence.DataDir
	if err := datadir.CheckFormat(dir); err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return wrap("making the data directory (persistence.data_dir)", explainPermission(cfg, err))
	}
	info, err := os.Stat(dir)
	if err != nil {
		return fmt.Errorf("looking at the data directory (persistence.data_dir): %w", err)
	}
	if info.Mode().Perm()&0o077 == 0 {
		return nil
	}
	// It may be a home directory or /tmp by mistake, and other users would lose access to it.
	if other := foreignFile(dir); other != "" {
		return fmt.Errorf("%w: persistence.data_dir (%s): %s is open to others and has %s in it, which is not Konsul's; give the node a directory of its own",
			config.ErrInvalid, cfg.Source("persistence.data_dir"), dir, other)
	}
	err = os.Chmod(dir, 0o700)
	if errors.Is(err, os.ErrPermission) {
		// The directory belongs to another user, who decides about its mode.
		log.Warn("others may read the data directory, and this user may not change that", "dir", dir, "mode", info.Mode().Perm().String())
		return nil
	}
	if err != nil {
		return fmt.Errorf("closing the data directory to others (persistence.data_dir): %w", err)
	}
	log.Warn("others could read the data directory; its mode is 0700 now", "dir", dir, "was", info.Mode().Perm().String())
	return nil
}

// predecessorTime bounds the wait for another node on the data directory that is still stopping. If that
// node does not stop, the error comes this much later.
const predecessorTime = 5 * time.Second

// awaitPredecessor waits for the previous node on the data directory to stop, so that `kill PID; konsul`
// works as a restart. It ignores errors, which come again when the directory is opened.
func awaitPredecessor(cfg *config.Result, log hclog.Logger) {
	if cfg.InMemory() {
		return
	}
	for begin, said := time.Now(), false; ; time.Sleep(20 * time.Millisecond) {
		lock, err := datadir.Lock(cfg.Persistence.DataDir)
		if err == nil {
			_ = lock.Close()
		}
		if !errors.Is(err, datadir.ErrLocked) || time.Since(begin) > predecessorTime {
			return
		}
		if !said {
			log.Info("waiting for the node that is running on the data directory to stop", "dir", cfg.Persistence.DataDir, "at_most", predecessorTime)
			said = true
		}
	}
}

// explainPermission adds to an error of the file system what to do: for a permission, which user needs
// it and on which directory.
func explainPermission(cfg *config.Result, err error) error {
	if !errors.Is(err, fs.ErrPermission) {
		return ioerr.Explain(err)
	}
	who := fmt.Sprintf("user %d", os.Geteuid())
	if u, lookup := user.Current(); lookup == nil {
		who = "user " + u.Username
	}
	return fmt.Errorf("%w: %s needs to write there: make it the owner of %s, or choose another directory with --data-dir (persistence.data_dir, KONSUL_DATA_DIR)",
		err, who, cfg.Persistence.DataDir)
}

// foreignFile returns the name of a file in dir that is not from a node; "" if there is none or dir is a
// data directory. The lost+found of an empty file system does not count.
func foreignFile(dir string) string {
	if _, err := os.Stat(filepath.Join(dir, "node-id")); err == nil {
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
