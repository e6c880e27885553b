package datadir

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"

	"github.com/neogan74/konsul/internal/disk/filesys"
	"github.com/neogan74/konsul/internal/disk/ioerr"
)

// ExplainPermission adds to a permission error which user needs access to the data directory
// dir. Other errors get the hint of ioerr.Explain.
func ExplainPermission(dir string, err error) error {
	if !errors.Is(err, fs.ErrPermission) {
		return ioerr.Explain(err)
	}
	who := fmt.Sprintf("user %d", os.Geteuid())
	if u, lookup := user.Current(); lookup == nil {
		who = "user " + u.Username
	}
	return fmt.Errorf("%w: %s needs to write there: "+
		"make it the owner of %s, or choose another directory with --data-dir (persistence.data_dir, KONSUL_DATA_DIR)",
		err, who, dir)
}

// CheckUser refuses root if the node in dir runs as another user. Even a dry run opens the engine,
// and would leave files that this user cannot open. The node's files show that user. The directory
// does not, because a volume often belongs to root.
func CheckUser(dir string) error {
	return cmp.Or(filesys.CheckUser(filepath.Join(dir, nodeIDFile)), filesys.CheckUser(filepath.Join(dir, lockFile)))
}

// CheckFutureUser is CheckUser for a directory that may be empty or absent. It expects the node to
// run as the owner of dir, or else as the owner of the nearest parent that exists.
func CheckFutureUser(dir string) error {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return err
	}
	for !exists(dir, ".") && dir != filepath.Dir(dir) {
		dir = filepath.Dir(dir)
	}
	if err := filesys.CheckUser(dir); err != nil {
		return fmt.Errorf("%w; if the node runs as root, name an existing directory that root owns", err)
	}
	return nil
}
