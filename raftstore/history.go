package raftstore

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/neogan74/konsul/internal/persistence/changelog"
	"github.com/neogan74/konsul/raftstore/internal/divergence"
	"github.com/neogan74/konsul/raftstore/internal/status"
)

const (
	// historyPoll is how often to check whether the history has a gap, or was dropped.
	historyPoll = 500 * time.Millisecond
	// fetchTimeout bounds the request for one page of the history.
	fetchTimeout = 15 * time.Second
	// fetchSpace is the free space above the minimum that copying a file needs, in bytes.
	fetchSpace = 64 << 20
)

// historyCopy copies the parts of the history that this node lacks, and serves its own to the other
// members. See raftstore/DESIGN.md, "The history".
type historyCopy struct {
	*node
	reader     *reader
	comparison *divergence.Comparison
}

// fillHistory copies the changes that this node lacks from the other members. It asks the leader
// last, because that has the most work.
func (h *historyCopy) fillHistory() {
	if h.reader.Readable() != nil {
		return
	}
	lacksSpace := h.disk.Spare() < fetchSpace
	leader, _, _ := h.Leader()
	var members []changelog.Fetch
	for _, member := range h.servers() {
		fetch := func(request []byte) ([]byte, error) {
			if lacksSpace {
				return nil, ErrDiskFull
			}
			return h.fetchHistory(member, request)
		}
		switch string(member.ID) {
		case h.NodeID():
		case leader:
			members = append(members, fetch)
		default:
			members = slices.Insert(members, 0, fetch)
		}
	}
	h.db.History().Fill(members)
	if !h.id.LacksHistory() || h.db.History().CopyUnfinished() {
		return
	}
	if err := h.id.SetHistoryCopied(); err != nil {
		h.log.Debug("cannot record that this node has copied the history; retrying", "error", err)
	}
}

// fetchHistory requests one page. A non-voter that does not respond counts as having nothing: it
// may have been added and never started, and would keep the copy unfinished forever.
func (h *historyCopy) fetchHistory(member raft.Server, request []byte) ([]byte, error) {
	ctx, cancel := context.WithTimeout(h.stopping, fetchTimeout)
	defer cancel()
	page, err := h.client.Call(ctx, string(member.ID), string(member.Address), methodHistory, request)
	if err != nil && member.Suffrage != raft.Voter {
		return nil, fmt.Errorf("%w: %w", changelog.ErrMissing, err)
	}
	return page, err
}

// HistoryReady returns ErrNotReady while a node that joined with an empty disk copies the history,
// so that automation does not replace the next node yet. A copy that stalls is no error.
//
// It is separate from Ready, because the node does all its other work meanwhile. Call it after
// Ready: a node that has not caught up does not know what it lacks.
func (h *historyCopy) HistoryReady() error {
	if h.id.LacksHistory() && h.db.History().CachedReport().Fetching {
		return fmt.Errorf("%w: it is new and still copies the history: wait before you replace another node",
			ErrNotReady)
	}
	return nil
}

// handleHistory serves fillHistory of another member, unless this node's data may be wrong.
func (h *historyCopy) handleHistory(ctx context.Context, from string, request []byte) ([]byte, error) {
	if !h.isUp() || !h.isMember(from) || cmp.Or(h.usable(), h.reader.Readable(), h.comparison.Mismatch()) != nil {
		return nil, status.Encode(ErrNotReady)
	}
	return h.db.History().Serve(ctx, request)
}

// HistoryShortened returns the warning for history.Report.Shortened. overflow may be nil.
func HistoryShortened(overflow *changelog.Overflow) string {
	whose := ""
	if overflow != nil {
		author := cmp.Or(overflow.Author, "unnamed clients")
		whose = fmt.Sprintf(", most recently those by %s with the prefix %q", author, overflow.Folder)
	}
	return "the history has lost changes of rarely written keys before the end of their retention" + whose +
		", so this node cannot undo them: if it lacks space, raise persistence.history_share or enlarge the disk"
}

// reportHistory keeps the cached report current, and logs when the history becomes too short.
func (h *historyCopy) reportHistory() {
	warned := false
	h.every(time.Second, func() {
		report, err := h.db.History().Report()
		if err != nil || report.Fetching { // both hide a loss, which would then be logged again
			return
		}
		if report.Shortened && !warned {
			h.log.Warn(HistoryShortened(report.Overflow), "quiet_reach", report.QuietAge().Round(time.Second),
				"retention", report.Retention, "limit_bytes", report.Limit)
		}
		warned = report.Shortened
	})
}
