package datadir

import (
	"path/filepath"

	"github.com/neogan74/konsul/internal/disk/statefile"
	"github.com/neogan74/konsul/internal/logformat"
)

// CheckFormat returns logformat.ErrTooOld for a data directory with a format before
// logformat.First. It only reads. Other problems are reported when the files are opened.
func CheckFormat(dir string) error {
	// Both files exist before the first log entry. Either one is enough, because a start accepts a
	// directory that has lost cluster.json.
	for _, path := range []string{filepath.Join(dir, ClusterFile), filepath.Join(LogDir(dir), LogStateFile)} {
		if found, err := statefile.Read(path, logformat.First-1, new(struct{})); found && err == nil {
			return logformat.TooOld("the data directory " + dir)
		}
	}
	return nil
}
