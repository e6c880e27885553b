package datadir

import (
	"fmt"
	"path/filepath"

	"github.com/neogan74/konsul/internal/disk/statefile"
	"github.com/neogan74/konsul/internal/logformat"
)

// CheckFormat returns logformat.ErrTooOld for a data directory with a format before
// logformat.First, or from before that format was final. It only reads. Other problems are reported
// when the files are opened.
func CheckFormat(dir string) error {
	// Both files exist before the first log entry. Either one is enough, because a start accepts a
	// directory that has lost cluster.json.
	for _, path := range []string{filepath.Join(dir, ClusterFile), filepath.Join(LogDir(dir), LogStateFile)} {
		if found, err := statefile.Read(path, logformat.First-1, new(struct{})); found && err == nil {
			return logformat.TooOld("the data directory " + dir)
		}
	}
	// Early versions of the first format kept term and vote here, so they seem to have lost
	// VoteFile.
	var log struct {
		Stable map[string][]byte `json:"stable"`
	}
	_, err := statefile.Read(filepath.Join(LogDir(dir), LogStateFile), logformat.First, &log)
	if err == nil && log.Stable != nil {
		return TooEarly(dir)
	}
	return nil
}

// TooEarly returns logformat.ErrTooOld for a data directory of logformat.First from before that
// format was final. Its backups are readable, unlike those of lower formats.
func TooEarly(dir string) error {
	return fmt.Errorf("%w: the data directory %s is from a development version before format %d was final; "+
		"keep it, run `konsul backup save FILE` with that version, "+
		"then `konsul backup restore FILE --data-dir NEW-DIR` with this one",
		logformat.ErrTooOld, dir, logformat.First)
}
