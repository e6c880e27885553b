package datadir

import (
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/neogan74/konsul/internal/disk/statefile"
	"github.com/neogan74/konsul/internal/logformat"
)

// holds returns an error unless the file at path contains want.
func holds(path, want string) error {
	b, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if have := strings.TrimSpace(string(b)); have != want {
		return fmt.Errorf("%s holds %q and should hold %q", path, have, want)
	}
	return nil
}

// NodeIDOf returns the name of the node with the data directory dir, even if one of the files
// with it is damaged, or Quarantine was interrupted.
func NodeIDOf(dir string) (string, error) {
	id, err := nodeIDIn(dir)
	if err == nil {
		return id, nil
	}
	moving, merr := interrupted(dir)
	if merr != nil || moving == "" {
		return "", errors.Join(err, merr)
	}
	return nodeIDIn(moving)
}

// recordIn reads the ClusterFile of a directory that is not open. Load reports a damaged file.
func recordIn(dir string) (rec clusterRecord, ok bool) {
	found, err := statefile.Read(filepath.Join(dir, ClusterFile), int(logformat.Newest), &rec)
	return rec, found && err == nil
}

func nodeIDIn(dir string) (string, error) {
	if rec, ok := recordIn(dir); ok {
		return rec.NodeID, nil
	}
	b, err := os.ReadFile(filepath.Join(dir, nodeIDFile))
	if err != nil {
		return "", fmt.Errorf("reading node id: %w", err)
	}
	if id := strings.TrimSpace(string(b)); ValidNodeID(id) {
		return id, nil
	}
	return "", fmt.Errorf("%w: %s does not hold a node id", ErrDamaged, filepath.Join(dir, nodeIDFile))
}

// ClusterIDOf returns the cluster of the node with the data directory dir, even if Quarantine
// was interrupted; "" if it has none, or the file with it cannot be read.
func ClusterIDOf(dir string) string {
	dirs := []string{dir}
	if moving, err := interrupted(dir); err == nil && moving != "" {
		dirs = append(dirs, moving)
	}
	for _, candidate := range dirs {
		if rec, ok := recordIn(candidate); ok {
			return rec.ClusterID
		}
	}
	return ""
}

func (id *Identity) loadNodeID(configured string) error {
	kept, err := keptNodeID(id.dir, configured)
	if err != nil {
		return err
	}
	if kept != "" {
		id.nodeID = kept
		return nil
	}
	if configured == "" {
		id.nodeID = NewID()
	}
	return statefile.Replace(filepath.Join(id.dir, nodeIDFile), []byte(id.nodeID+"\n"))
}

// CheckNodeID returns ErrBadConfig if dir belongs to another node than the configured one. It only
// reads.
func CheckNodeID(dir, configured string) error {
	_, err := keptNodeID(dir, configured)
	return err
}

// keptNodeID returns the node id in dir, which must match a configured one; "" if dir has none.
func keptNodeID(dir, configured string) (string, error) {
	path := filepath.Join(dir, nodeIDFile)
	b, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", fmt.Errorf("reading node id: %w", err)
	}
	kept := strings.TrimSpace(string(b))
	switch {
	case kept == "":
		return "", nil
	case !ValidNodeID(kept):
		return "", fmt.Errorf("%w: %s holds an invalid node id %q", ErrDamaged, path, kept)
	case configured != "" && configured != kept:
		return "", fmt.Errorf("%w: the configured node id is %q, but %s belongs to node %q: remove the setting, or "+
			"use another data directory for node %q", ErrBadConfig, configured, dir, kept, configured)
	}
	return kept, nil
}

// ValidNodeID reports whether id is 1 to 128 of A-Z a-z 0-9 . _ -.
func ValidNodeID(id string) bool { return len(id) <= maxNodeID && nodeIDPattern.MatchString(id) }

const maxNodeID = 128

var nodeIDPattern = regexp.MustCompile(`^[A-Za-z0-9._-]+$`)

// loadDirectoryID reads the directory id. It makes one for a new directory.
func (id *Identity) loadDirectoryID() error {
	path := filepath.Join(id.dir, directoryIDFile)
	b, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("reading incarnation: %w", err)
	}
	id.directoryID = strings.TrimSpace(string(b))
	if id.directoryID != "" {
		return nil
	}
	id.directoryID = NewID()
	return statefile.Replace(path, []byte(id.directoryID+"\n"))
}

// NewID returns a random id.
func NewID() string {
	var b [8]byte
	_, _ = rand.Read(b[:]) // crypto/rand never fails
	return hex.EncodeToString(b[:])
}
