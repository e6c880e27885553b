package datadir

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/neogan74/konsul/internal/disk/statefile"
	"github.com/neogan74/konsul/internal/failpoint"
	"github.com/neogan74/konsul/internal/logformat"
)

// clusterRecord is the content of cluster.json.
type clusterRecord struct {
	ClusterID string `json:"cluster_id"`
	// NodeID and Incarnation repeat the contents of their own files.
	NodeID      string `json:"node_id"`
	Incarnation string `json:"incarnation"`
	// Removed is set when this node has detected its removal from the cluster.
	Removed bool `json:"removed,omitempty"`
	// Joined: this node entered a cluster that existed before it.
	Joined bool `json:"joined,omitempty"`
	// LacksHistory is set from the join until this node has copied the history of its cluster.
	LacksHistory bool `json:"lacks_history,omitempty"`
	// CaughtUp is the index at which this node first had the state of its cluster; 0 = never.
	CaughtUp uint64 `json:"caught_up,omitempty"`
	// LostEngine is set from the loss of the engine until this node has caught up again.
	LostEngine bool `json:"lost_engine,omitempty"`
	// Diverged is the evidence that this node's data differs from the majority's; "" = none.
	Diverged string `json:"diverged,omitempty"`
	// Format is the newest format of the log that was applied here, or the one with which this node
	// has formed its cluster; 0 = logformat.First. The file has the same format, so that a version
	// that cannot read the log refuses the directory.
	Format uint32 `json:"format,omitempty"`
	// Skipped are the indexes of entries that have no effect here, in order, with commas; see Skip.
	Skipped string `json:"skipped,omitempty"`
	// Tokens says whether the last server on this directory required tokens.
	Tokens Tokens `json:"tokens,omitempty"`
	// BeganAlone is when this node formed a cluster of its own, in seconds since 1970; 0 = never.
	BeganAlone int64 `json:"began_alone,omitempty"`
	// CalledBy is the member of another cluster that has called this node soon after that.
	CalledBy string `json:"called_by,omitempty"`
}

// Identity is the identity of this node, on disk and in memory.
type Identity struct {
	dir                 string // "" = in memory
	nodeID, directoryID string

	mu  failpoint.RWMutex
	rec clusterRecord
}

// NodeID implements peer.Identity.
func (id *Identity) NodeID() string { return id.nodeID }

// Incarnation is the directory id: it distinguishes this directory from any other with the same
// node id. A member whose directory was lost must not be mistaken for the original member.
func (id *Identity) Incarnation() string { return id.directoryID }

// ClusterID implements peer.Identity.
func (id *Identity) ClusterID() string { return id.record().ClusterID }

// Removed reports whether this node has detected its removal from the cluster.
func (id *Identity) Removed() bool { return id.record().Removed }

// Load reads the identity of the node in the data directory dir, or makes one for a new node.
// configured is the node id of the configuration, if there is one. Errors: ErrDamaged,
// ErrBadConfig.
func Load(dir, configured string) (*Identity, error) {
	id := &Identity{dir: dir, nodeID: configured}
	if dir == "" {
		if id.nodeID == "" {
			id.nodeID = NewID()
		}
		id.directoryID = NewID()
		return id, nil
	}
	path := filepath.Join(dir, ClusterFile)
	found, err := statefile.Read(path, int(logformat.Newest), &id.rec)
	if errors.Is(err, statefile.ErrDamaged) {
		return nil, fmt.Errorf("%w: %w: %s", ErrDamaged, err, RecoverySteps(dir))
	}
	if err != nil {
		return nil, fmt.Errorf("reading cluster id: %w%s", err, newerHint(err))
	}
	if found { // the node was in a cluster, so both files must match the record
		for file, want := range map[string]string{nodeIDFile: id.rec.NodeID, directoryIDFile: id.rec.Incarnation} {
			if err := holds(filepath.Join(dir, file), want); err != nil {
				return nil, fmt.Errorf("%w: %w, according to %s: write that value to the file if you are "+
					"sure, or else %s", ErrDamaged, err, path, RecoverySteps(dir))
			}
		}
	}
	if err := id.loadNodeID(configured); err != nil {
		return nil, err
	}
	return id, id.loadDirectoryID()
}

// newerHint is the remedy for a data directory of a newer version.
func newerHint(err error) string {
	if !errors.Is(err, statefile.ErrTooNew) {
		return ""
	}
	return ": the log has a format that this version does not read: " +
		"install the version that ran here last, or that of the other members"
}

// ConfirmClusterID compares cluster.json with the cluster id in the newest snapshot. If
// cluster.json was lost, it is written again. Errors: ErrDamaged.
func (id *Identity) ConfirmClusterID(clusterID string) error {
	have := id.ClusterID()
	switch {
	case clusterID == "" || have == clusterID:
		return nil
	case have == "":
		return id.SetClusterID(clusterID)
	}
	return fmt.Errorf("%w: %s names cluster %s, but the data belongs to cluster %s",
		ErrDamaged, filepath.Join(id.dir, ClusterFile), have, clusterID)
}

// SetClusterID records that this node belongs to a cluster; it is durable on
// return. Another cluster than the recorded one is refused.
func (id *Identity) SetClusterID(clusterID string) error { return id.enter(clusterID, clusterRecord{}) }

// Form is SetClusterID and SetFormat in one write, for a first member of a new cluster. alone is
// the time if it is the only member, and otherwise zero; see BeganAlone.
func (id *Identity) Form(clusterID string, format uint32, alone time.Time) error {
	first := clusterRecord{Format: format}
	if !alone.IsZero() {
		first.BeganAlone = alone.Unix() //nolint:forbidigo // a date, which must survive a restart
	}
	return id.enter(clusterID, first)
}

// Join is SetClusterID for a cluster that exists already. A node without a cluster is Joining
// afterwards.
func (id *Identity) Join(clusterID string) error {
	return id.enter(clusterID, clusterRecord{Joined: true})
}

// Joining reports whether this node has joined a cluster and has never had its state.
func (id *Identity) Joining() bool {
	rec := id.record()
	return rec.Joined && rec.CaughtUp == 0
}

// enter records the cluster, and the fields of how that say how this node has entered it.
func (id *Identity) enter(clusterID string, how clusterRecord) error {
	if clusterID == "" || len(clusterID) > 255 {
		return fmt.Errorf("%w: cluster id must have 1 to 255 bytes", ErrBadConfig)
	}
	id.mu.Lock()
	defer id.mu.Unlock()
	if have := id.rec.ClusterID; have != "" && have != clusterID {
		return fmt.Errorf("%w: this node is in %s, not in %s", ErrWrongCluster, have, clusterID)
	}
	rec := id.rec
	if rec.ClusterID == "" {
		rec.ClusterID, rec.Joined = clusterID, how.Joined
		rec.LacksHistory = how.Joined
		rec.BeganAlone = how.BeganAlone
	}
	if how.Format > max(rec.Format, logformat.First) {
		rec.Format = how.Format
	}
	return id.storeLocked(rec)
}

// SetRemoved records whether this node was removed from the cluster.
func (id *Identity) SetRemoved(removed bool) error {
	return id.update(func(rec *clusterRecord) { rec.Removed = removed })
}

// CaughtUp returns the index at which this node first had the state of its cluster; 0 = never.
func (id *Identity) CaughtUp() uint64 { return id.record().CaughtUp }

// SetCaughtUp records that index, unless one is recorded, and ends LostEngine. Durable on return.
func (id *Identity) SetCaughtUp(index uint64) error {
	return id.update(func(rec *clusterRecord) { rec.CaughtUp, rec.LostEngine = cmp.Or(rec.CaughtUp, index), false })
}

// LostEngine reports whether this node has lost its engine, and has not caught up since.
func (id *Identity) LostEngine() bool { return id.record().LostEngine }

// SetLostEngine begins LostEngine. Durable on return.
func (id *Identity) SetLostEngine() error {
	return id.update(func(rec *clusterRecord) { rec.LostEngine = true })
}

// LacksHistory reports whether this node has joined a cluster, and has not copied its history yet.
func (id *Identity) LacksHistory() bool { return id.record().LacksHistory }

// SetHistoryCopied ends LacksHistory. Durable on return.
func (id *Identity) SetHistoryCopied() error {
	return id.update(func(rec *clusterRecord) { rec.LacksHistory = false })
}

// Diverged returns the evidence that SetDiverged has recorded.
func (id *Identity) Diverged() string { return id.record().Diverged }

// SetDiverged records how this node's data differs from the majority's; "" removes the record.
// After an error the change holds until the process ends.
func (id *Identity) SetDiverged(evidence string) error {
	return id.insist(func(rec *clusterRecord) { rec.Diverged = evidence })
}

// Format returns the format that Form or SetFormat has recorded. Every member reads it.
func (id *Identity) Format() uint32 { return max(id.record().Format, logformat.First) }

// SetFormat records the format of the log, permanently.
func (id *Identity) SetFormat(format uint32) error {
	id.mu.Lock()
	defer id.mu.Unlock()
	if format <= max(id.rec.Format, logformat.First) {
		return nil
	}
	rec := id.rec
	rec.Format = format
	return id.storeLocked(rec)
}

// CopyTo makes dir a data directory of the same node.
func (id *Identity) CopyTo(dir string) error {
	to := &Identity{dir: dir, nodeID: id.nodeID, directoryID: id.directoryID}
	for name, value := range map[string]string{nodeIDFile: id.nodeID, directoryIDFile: id.directoryID} {
		if err := statefile.Replace(filepath.Join(dir, name), []byte(value+"\n")); err != nil {
			return err
		}
	}
	id.mu.RLock()
	defer id.mu.RUnlock()
	return to.storeLocked(id.rec)
}

func (id *Identity) record() clusterRecord {
	id.mu.RLock()
	defer id.mu.RUnlock()
	return id.rec
}

// update changes the record durably. After an error it is unchanged.
func (id *Identity) update(change func(*clusterRecord)) error {
	id.mu.Lock()
	defer id.mu.Unlock()
	rec := id.rec
	change(&rec)
	return id.storeLocked(rec)
}

// insist is update, but the change holds in memory also after an error.
func (id *Identity) insist(change func(*clusterRecord)) error {
	id.mu.Lock()
	defer id.mu.Unlock()
	rec := id.rec
	change(&rec)
	err := id.storeLocked(rec)
	change(&id.rec)
	return err
}

func (id *Identity) storeLocked(rec clusterRecord) error {
	if rec == id.rec {
		return nil
	}
	rec.NodeID, rec.Incarnation = id.nodeID, id.directoryID
	if id.dir != "" {
		format := int(max(rec.Format, logformat.First))
		if err := statefile.Write(filepath.Join(id.dir, ClusterFile), format, rec); err != nil {
			return err
		}
	}
	id.rec = rec
	return nil
}
