package datadir

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// maxSkipped bounds the list, which is part of every handshake.
const maxSkipped = 8

// Skipped lists the log entries that have no effect on this node, in order, with commas.
func (id *Identity) Skipped() string { return id.record().Skipped }

// SetSkipped replaces the list.
func (id *Identity) SetSkipped(list string) error {
	return id.update(func(rec *clusterRecord) { rec.Skipped = list })
}

// SkippedEntries are the indexes in the list.
func (id *Identity) SkippedEntries() (list []uint64) {
	for s := range strings.SplitSeq(id.Skipped(), ",") {
		if n, err := strconv.ParseUint(s, 10, 64); err == nil {
			list = append(list, n)
		}
	}
	return list
}

// Skip adds an entry to the list. Errors: ErrBadConfig.
func (id *Identity) Skip(index uint64) error {
	list := id.SkippedEntries()
	if slices.Contains(list, index) {
		return nil
	}
	if len(list) == maxSkipped {
		return fmt.Errorf("%w: %d entries are skipped already: restore a backup", ErrBadConfig, maxSkipped)
	}
	list = append(list, index)
	slices.Sort(list)
	names := make([]string, len(list))
	for i, n := range list {
		names[i] = strconv.FormatUint(n, 10)
	}
	return id.SetSkipped(strings.Join(names, ","))
}
