package snapstore

import (
	"fmt"
	"io"

	"github.com/neogan74/konsul/fsm/statecheck"
	"github.com/neogan74/konsul/internal/snapshot"
	"github.com/neogan74/konsul/raftstore/datadir"
)

// CheckReceived reads a snapshot from a leader and checks its records. index is the last entry that
// the leader says it covers. clusterID is this node's cluster, "" if it has none. warn receives
// inconsistencies of records that every member has. use may read any number of the records. It need
// not report their errors, because the checker returns an error again at each later call.
func CheckReceived(
	r io.Reader, index uint64, clusterID string, warn func(error), use func(snapshot.Source),
) (snapshot.Footer, error) {
	h, footer, err := snapshot.VerifyWith(r, func(src snapshot.Source) snapshot.Source {
		checked := statecheck.Replicated(src, warn)
		use(checked)
		return checked
	})
	switch {
	case err != nil:
		return footer, err
	case h.Index > index || h.Since != 0:
		return footer, fmt.Errorf("%w: it has index %d and since %d, but was sent as index %d",
			snapshot.ErrCorrupt, h.Index, h.Since, index)
	case clusterID != "" && h.ClusterID != "" && h.ClusterID != clusterID:
		return footer, fmt.Errorf("%w: it belongs to cluster %q", datadir.ErrWrongCluster, h.ClusterID)
	}
	return footer, nil
}
