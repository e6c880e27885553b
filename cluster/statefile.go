package cluster

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/neogan74/konsul/internal/disk/ioerr"
	"github.com/neogan74/konsul/internal/disk/statefile"
)

const (
	stateFileName   = "cluster-state.json"
	stateFileFormat = 1
)

// stateFile is cluster-state.json in the data directory: this node's votes while a cluster was
// being formed, which must survive a restart, and where to find the other members.
type stateFile struct {
	// Promised, Accepted, Value, Decided: see votes.
	Promised Ballot          `json:"promised"`
	Accepted Ballot          `json:"accepted"`
	Value    *BootstrapValue `json:"value,omitempty"`
	Decided  bool            `json:"decided"`
	// Others has the last known API addresses of the other members. They are used if no leader
	// reaches this node because its own address has changed. The member records cannot be used
	// then, because they may not be applied before there is a leader.
	Others []string `json:"others,omitempty"`
}

// loadState reads the file in dir; with dir "" nothing is stored.
func loadState(dir string) (stateFile, error) {
	var s stateFile
	if dir == "" {
		return s, nil
	}
	_, err := statefile.Read(filepath.Join(dir, stateFileName), stateFileFormat, &s)
	if ioerr.Fixable(err) {
		return stateFile{}, fmt.Errorf("reading cluster state: %w", ioerr.Explain(err))
	}
	if err != nil {
		// The damaged file may have held a vote.
		return stateFile{}, fmt.Errorf("reading cluster state: %w: to start as a new node, rename the data directory",
			err)
	}
	return s, nil
}

// save makes the state durable before it returns, because a vote must survive a crash.
func (s stateFile) save(dir string) error {
	if dir == "" {
		return nil
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return fmt.Errorf("writing cluster state: %w", err)
	}
	if err := statefile.Write(filepath.Join(dir, stateFileName), stateFileFormat, s); err != nil {
		return fmt.Errorf("writing cluster state: %w", err)
	}
	return nil
}
