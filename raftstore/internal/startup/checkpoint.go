package startup

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"

	"github.com/neogan74/konsul/internal/disk/filesys"
	"github.com/neogan74/konsul/internal/disk/statefile"
	"github.com/neogan74/konsul/internal/persistence/store"
)

const (
	// CheckpointFile is the name of the checkpoint in a data directory.
	CheckpointFile   = "checkpoint.json"
	checkpointFormat = 1
)

// Checkpoint is a point from which a start may continue without a snapshot: everything up to Index
// is durable in the engine. It has the same fields as the metadata of a Raft snapshot, but it is
// not a snapshot: the log is not truncated for it, and a node whose engine cannot be trusted goes
// back to its newest snapshot.
type Checkpoint struct {
	Index              uint64             `json:"index"`
	Term               uint64             `json:"term"`
	Configuration      raft.Configuration `json:"configuration"`
	ConfigurationIndex uint64             `json:"configuration_index"`
	ClusterID          string             `json:"cluster_id"`
	Keys               uint64             `json:"keys"`
	Services           uint64             `json:"services"`
}

// ReadCheckpoint returns the checkpoint of a data directory, nil if there is none.
func ReadCheckpoint(dir string) (*Checkpoint, error) {
	var c Checkpoint
	found, err := statefile.Read(filepath.Join(dir, CheckpointFile), checkpointFormat, &c)
	if err != nil || !found {
		return nil, err
	}
	return &c, nil
}

// Write makes c the checkpoint of a data directory. Durable on return.
func (c *Checkpoint) Write(dir string) error {
	return statefile.Write(filepath.Join(dir, CheckpointFile), checkpointFormat, c)
}

// meta is the checkpoint as raft sees it at the start: a snapshot.
func (c *Checkpoint) meta() *raft.SnapshotMeta {
	return &raft.SnapshotMeta{
		Version: raft.SnapshotVersionMax, ID: "checkpoint", Index: c.Index, Term: c.Term,
		Configuration: c.Configuration, ConfigurationIndex: c.ConfigurationIndex,
	}
}

// usable reports whether a start may continue from c, with an engine that is durable up to
// durable and a log from first to last.
func (c *Checkpoint) usable(durable, first, last uint64, termOf func(uint64) uint64) bool {
	return c.Index <= durable && first <= c.Index && c.Index <= last && termOf(c.Index) == c.Term
}

func (c *Checkpoint) counts() store.Counts {
	return store.Counts{Keys: c.Keys, Services: c.Services}
}

// dropCheckpoint removes the checkpoint. Durable on return.
func dropCheckpoint(dir string) error {
	err := os.Remove(filepath.Join(dir, CheckpointFile))
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("removing checkpoint: %w", err)
	}
	return filesys.Sync(dir)
}
