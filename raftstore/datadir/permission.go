package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"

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
	return fmt.Errorf("%w: %s needs to write there: make it the owner of %s, or choose another directory with --data-dir (persistence.data_dir, KONSUL_DATA_DIR)",
		err, who, dir)
}
