package startup

import (
	"slices"

	"github.com/hashicorp/raft"

	"github.com/neogan74/konsul/raftstore/datadir"
)

// WithoutSkipped returns logs, in which the entries that this node skips have no effect.
func WithoutSkipped(id *datadir.Identity, logs []*raft.Log) []*raft.Log {
	if id.Skipped() == "" {
		return logs
	}
	list := id.SkippedEntries()
	out := slices.Clone(logs)
	for i, l := range out {
		if slices.Contains(list, l.Index) {
			out[i] = &raft.Log{Index: l.Index, Term: l.Term, Type: raft.LogNoop}
		}
	}
	return out
}
