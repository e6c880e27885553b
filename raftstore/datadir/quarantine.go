package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/neogan74/konsul/internal/disk/filesys"
	"github.com/neogan74/konsul/internal/disk/statefile"
	"github.com/neogan74/konsul/internal/failpoint"
)

// Names of earlier data in a data directory. A suffix marks it as incomplete.
const (
	quarantinePrefix = "damaged-"         // by `konsul cluster reset`
	movingSuffix     = ".moving"          // the directory has the only copy of its content
	backupPrefix     = "before-recovery-" // by `konsul cluster recover`
	makingSuffix     = ".making"          // the directory may be removed
)

// Quarantine moves everything in the data directory dir, except for the lock, into a directory
// in it, whose path it returns: then dir is that of a new node. The caller holds the lock.
//
// After a crash no node starts on dir until Quarantine is called again, which continues where
// the last call ended.
func Quarantine(dir string) (string, error) {
	moving, err := interrupted(dir)
	if err != nil {
		return "", err
	}
	if moving == "" {
		moving = unusedName(dir, quarantinePrefix) + movingSuffix
		if err := os.Mkdir(moving, 0o700); err != nil {
			return "", fmt.Errorf("moving the old data: %w", err)
		}
		if err := filesys.Sync(dir); err != nil {
			return "", err
		}
	}
	failpoint.Hit("reset.after-mkdir")
	if err := moveAll(dir, moving); err != nil {
		return "", fmt.Errorf("moving the old data; repeat the command: %w", err)
	}
	failpoint.Hit("reset.before-rename")
	to := strings.TrimSuffix(moving, movingSuffix)
	if err := os.Rename(moving, to); err != nil {
		return "", fmt.Errorf("moving the old data; repeat the command: %w", err)
	}
	failpoint.Hit("reset.after-rename")
	return to, filesys.Sync(dir)
}

// Quarantined returns where Quarantine has moved the content of dir, if dir has nothing else.
func Quarantined(dir string) (to string, moved bool) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return "", false
	}
	for _, e := range entries {
		switch {
		case !Exempt(e.Name()) || strings.HasSuffix(e.Name(), movingSuffix):
			return "", false
		case strings.HasPrefix(e.Name(), quarantinePrefix):
			to = filepath.Join(dir, e.Name()) // the last is the newest
		}
	}
	return to, to != ""
}

// Exempt reports whether Quarantine leaves the file with this name in place. The data directory of
// a new node has no other files.
func Exempt(name string) bool {
	// "2" is the first digit of a year; damaged snapshots have none there.
	return name == lockFile || name == lostAndFound || strings.HasPrefix(name, quarantinePrefix+"2")
}

// moveAll moves the files for Quarantine. Durable on return.
func moveAll(dir, to string) error {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if Exempt(e.Name()) {
			continue
		}
		if err := os.Rename(filepath.Join(dir, e.Name()), filepath.Join(to, e.Name())); err != nil {
			return err
		}
		failpoint.Hit("reset.moved." + e.Name())
	}
	return errors.Join(filesys.Sync(to), filesys.Sync(dir))
}

// interrupted is the directory of a Quarantine that was interrupted; "" = there is none.
func interrupted(dir string) (string, error) {
	found, err := filesys.Glob(dir, quarantinePrefix+"2*"+movingSuffix)
	if err != nil || len(found) == 0 {
		return "", err
	}
	return found[0], nil
}

// unusedName is prefix and the time, plus a suffix if that name exists.
func unusedName(dir, prefix string) string {
	name := filepath.Join(dir, prefix+time.Now().UTC().Format("20060102-150405"))
	for n, try := 2, name; ; n++ {
		if _, err := os.Lstat(try); errors.Is(err, fs.ErrNotExist) {
			return try
		}
		try = fmt.Sprintf("%s-%d", name, n)
	}
}

// Sweep removes leftovers of files and copies that a killed process was writing, also records
// of other packages in dir. Call it before anything writes there.
func Sweep(dir string) error {
	if err := statefile.Sweep(dir); err != nil {
		return err
	}
	found, err := filesys.Glob(dir, backupPrefix+"*"+makingSuffix)
	found = append(found, TrialDir(dir))
	for _, path := range found {
		err = errors.Join(err, os.RemoveAll(path))
	}
	if err != nil {
		return fmt.Errorf("removing unfinished copies: %w", err)
	}
	return nil
}
