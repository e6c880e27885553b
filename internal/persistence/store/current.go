package store

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/neogan74/konsul/internal/disk/filesys"
	"github.com/neogan74/konsul/internal/disk/ioerr"
	"github.com/neogan74/konsul/internal/disk/statefile"
	"github.com/neogan74/konsul/internal/failpoint"
)

// The engine's files in the data directory:
//
//	engine/LOCK      flock: one process at a time
//	engine/CURRENT   the name of the live engine directory, and a newline
//	engine/<n>/      Badger's files and state.json; n counts up
//	engine/history/  the change logs
//	engine/replaced/ the states that restores have replaced (package raftstore)
const (
	// EngineDir is the engine's part of a data directory.
	EngineDir   = "engine"
	currentFile = "CURRENT"
	lockFile    = "LOCK"
)

// lockDir excludes other processes from dir until the result is closed.
func lockDir(dir string) (io.Closer, error) {
	f, err := filesys.Lock(filepath.Join(dir, lockFile))
	if errors.Is(err, filesys.ErrLocked) {
		return nil, fmt.Errorf("%w on %q: another instance of Konsul is running on this data directory", ErrLocked, dir)
	}
	return f, err
}

// lockBadger takes Badger's lock on dir in its place, which keeps out other programs that use
// Badger. Badger would only close the file to release it. The process of a script check that starts
// at that moment would keep the lock, and the directory could not be opened again at once.
func lockBadger(dir string) (io.Closer, error) {
	lock, err := filesys.LockDir(dir)
	if errors.Is(err, filesys.ErrLocked) {
		return nil, fmt.Errorf("%w on %q: stop the other program that has it open", ErrLocked, dir)
	}
	if err != nil {
		return nil, ioerr.Explain(err)
	}
	return lock, nil
}

// currentOrNew returns the name of the live engine directory, and creates the first one if the
// engine is new.
func currentOrNew(root string) (string, error) {
	name, err := readCurrent(root)
	if err == nil {
		if _, err := os.Stat(filepath.Join(root, name)); err != nil {
			return "", fmt.Errorf("%w: %s names %s: %w", ErrCorrupt, filepath.Join(root, currentFile), name, err)
		}
		return name, nil
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return "", err
	}
	// state.json is written after CURRENT, so one without CURRENT means that
	// CURRENT was lost, not that a first start was interrupted.
	if found, err := filesys.Glob(root, "*/"+stateFile); err != nil {
		return "", err
	} else if len(found) > 0 {
		return "", fmt.Errorf("%w: %s is missing, but %s is there",
			ErrCorrupt, filepath.Join(root, currentFile), found[0])
	}
	return freshDir(root)
}

// freshDir creates the next engine directory, empty, and makes it the live one.
func freshDir(root string) (string, error) {
	name, err := makeNextDir(root)
	if err != nil {
		return "", err
	}
	failpoint.Hit("engine.after-mkdir")
	return name, writeCurrent(root, name)
}

func readCurrent(root string) (string, error) {
	path := filepath.Join(root, currentFile)
	b, err := os.ReadFile(path)
	if err != nil {
		return "", err
	}
	name := strings.TrimSpace(string(b))
	if _, err := strconv.ParseUint(name, 10, 63); err != nil {
		return "", fmt.Errorf("%w: %s holds %q", ErrCorrupt, path, b)
	}
	return name, nil
}

// writeCurrent changes the live engine directory, atomically and durably.
func writeCurrent(root, name string) error {
	return statefile.Replace(filepath.Join(root, currentFile), []byte(name+"\n"))
}

// makeNextDir creates an engine directory, whose name is one more than the highest number in use.
func makeNextDir(root string) (string, error) {
	names, err := engineNames(root)
	if err != nil {
		return "", err
	}
	var highest uint64
	for _, name := range names {
		n, _ := strconv.ParseUint(name, 10, 63)
		highest = max(highest, n)
	}
	name := strconv.FormatUint(highest+1, 10)
	return name, os.Mkdir(filepath.Join(root, name), 0o700)
}

func engineNames(root string) ([]string, error) {
	entries, err := os.ReadDir(root)
	if err != nil {
		return nil, err
	}
	var names []string
	for _, e := range entries {
		if _, err := strconv.ParseUint(e.Name(), 10, 63); err == nil && e.IsDir() {
			names = append(names, e.Name())
		}
	}
	return names, nil
}

// removeUnusedDirs removes every engine directory that is neither live nor held, such as a
// Draft that a crash has left. The caller has the lock, so no other process is creating one.
func (s *Store) removeUnusedDirs(live string) error {
	root := s.root
	if err := s.unmark(live); err != nil { // the replay of the restore holds it again
		return err
	}
	names, err := engineNames(root)
	if err != nil {
		return err
	}
	for _, name := range names {
		if name == live {
			continue
		}
		held, err := s.loadHeld(name)
		if err != nil {
			return err
		}
		if held {
			continue
		}
		s.log.Info("removing an engine directory that is not in use", "dir", filepath.Join(root, name))
		if err := os.RemoveAll(filepath.Join(root, name)); err != nil {
			return fmt.Errorf("removing leftover engine: %w", err)
		}
	}
	return statefile.Sweep(root)
}

// Exists reports whether an engine has been opened in data directory dir, and is still there. It
// may be damaged.
func Exists(dir string) (bool, error) {
	found, err := filesys.Glob(dir, EngineDir+"/*/"+stateFile)
	return len(found) > 0, err
}

// Reset makes an empty engine directory the live one in data directory dir. It is for a node whose
// engine is corrupt and that rebuilds it from its snapshot. The next Open removes the old files.
// The engine must be closed.
func Reset(dir string) error {
	root := filepath.Join(dir, EngineDir)
	if err := os.MkdirAll(root, 0o700); err != nil {
		return fmt.Errorf("resetting engine: %w", err)
	}
	lock, err := lockDir(root)
	if err != nil {
		return fmt.Errorf("resetting engine: %w", err)
	}
	_, err = freshDir(root)
	err = errors.Join(err, lock.Close())
	if err != nil {
		return fmt.Errorf("resetting engine: %w", err)
	}
	return nil
}
