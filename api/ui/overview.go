package ui

import (
	"slices"
	"strings"
	"time"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/cluster"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/service"
)

type member struct {
	wire.Peer
	Name, URL string
	Lag       uint64
	// DownSince is when the leader recorded the member's loss; zero if that is unknown.
	DownSince time.Time
}

// HistoryStart returns the time back to which the member has all changes.
func (m member) HistoryStart() time.Time {
	return time.Now().Add(-time.Duration(m.HistorySeconds) * time.Second)
}

// QuietStart returns the time back to which the member has the changes of rarely written keys.
func (m member) QuietStart() time.Time {
	return time.Now().Add(-time.Duration(m.HistoryQuietSeconds) * time.Second)
}

// problem is something that is wrong, and a command that helps.
type problem struct {
	Text, Command string
	// LastResort explains a Command that cannot be undone. The page shows both only on request.
	LastResort string
}

func overviewPage(c *call) error {
	if err := c.ui.svc.Readable(); err != nil {
		return err
	}
	s, err := c.ui.svc.Admin.Status(c.Context(), c.Caller())
	if err != nil {
		return err
	}
	h, err := c.ui.svc.Admin.OwnHealth(c.Context(), c.Caller())
	if err != nil {
		return err
	}
	members := make([]member, len(s.Peers))
	var newest uint64
	for _, p := range s.Peers {
		newest = max(newest, p.AppliedIndex)
	}
	d := data{
		"Status":  s,
		"Data":    h.Persistence,
		"Members": members,
		"Leader":  c.nodeName(s.LeaderID),
		"Charts":  c.ui.samples.charts(),
	}
	for i, p := range s.Peers {
		members[i] = member{Peer: p, Name: c.nodeName(p.ID), Lag: newest - p.AppliedIndex, URL: c.urlOf(p)}
	}
	// The page must also work without a leader, and on a node that cannot read its data.
	if v, err := c.ui.svc.Registry.Open(c.Context(), c.Caller(), service.ReadOptions{Stale: true}); err == nil {
		defer v.Close()
		down, degraded := c.outages(v, "").failing()
		d["Down"] = shorten(down)
		d["Degraded"] = shorten(degraded)
		for i := range members {
			members[i].DownSince = record.WallTime(v.Node(members[i].ID).LostTime)
		}
	}
	slices.SortStableFunc(members, func(a, b member) int { return strings.Compare(a.Name, b.Name) })
	d["MajorityAvailable"] = cluster.MajorityAvailable(s.Peers)
	d["Problems"] = problems(s, h, members)
	return c.page("overview", "Overview", d)
}

// urlOf returns the URL of a member, or "" if the page must not link to it. A browser that uses a
// proxy may not reach the advertised addresses. The user signs in there with a token, so a page
// that came over HTTPS does not lead to an advertised address without it.
func (c *call) urlOf(p wire.Peer) string {
	if link, ok := c.ui.Links[p.ID]; ok {
		return link
	}
	if !c.Direct() {
		return ""
	}
	if strings.HasPrefix(p.APIAddress, "https://") {
		return p.APIAddress
	}
	if c.HTTP().TLS != nil || p.APIAddress == "" {
		return ""
	}
	return "http://" + p.APIAddress
}

func problems(s wire.Status, h wire.Health, members []member) (all []problem) {
	stalled := slices.ContainsFunc(s.Peers, func(p wire.Peer) bool { return p.ID == s.NodeID && p.Stalled })
	led := slices.ContainsFunc(s.Peers, func(p wire.Peer) bool { return p.ID != s.NodeID && p.Healthy })
	switch {
	case stalled: // it cannot store a new term, so it may not know the current leader
		all = append(all, problem{
			Text: "The disk of this node hangs or fails, so this page may be out of date. " +
				"Check the disk, and use the other nodes.",
		})
	case s.LeaderID == "" && led:
		all = append(all, problem{
			Text: "This node knows no leader, but another node does, so this page may be out of date. " +
				"Use the other nodes. If this lasts, check the network to this node's Raft port.",
		})
	case s.LeaderID == "":
		all = append(all, problem{
			Text: "There is no leader, so writes fail, and this node's data may be out of date. " +
				"Start a majority of the nodes.",
			LastResort: "A recovery makes a new cluster of the remaining nodes, and may lose the newest writes. See:",
			Command:    "konsul cluster recover --help",
		})
	case h.Reason != "":
		all = append(all, problem{Text: "This node is not healthy: " + h.Reason})
	}
	for _, p := range members {
		switch {
		case p.Unreachable && s.LeaderID == "": // it cannot be removed now
			all = append(all, problem{Text: "Node " + p.Name + " is unreachable. Restart it, or check its network."})
		case p.Unreachable:
			all = append(all, problem{
				Text: "Node " + p.Name + " is unreachable. Restart it, or check its network. " +
					"It then catches up by itself.",
				LastResort: "Removing " + p.Name + " cannot be undone: " +
					"it can only return with an empty data directory. The command takes its id:",
				Command: "konsul cluster leave " + wire.ShellOperand(p.ID),
			})
		case p.Diverged:
			all = append(all, problem{
				Text:    "The data of node " + p.Name + " differs from the majority's. Stop the node and reset it:",
				Command: "konsul cluster reset --data-dir DIR --http-addr OTHER-NODES",
			})
		case p.DiskFull:
			all = append(all, problem{
				Text:    "The disk of node " + p.Name + " is full. Add space, or delete keys and compact:",
				Command: "konsul cluster compact " + wire.ShellOperand(p.ID),
			})
		case p.Stalled && p.ID == s.NodeID: // reported above
		case p.Stalled:
			all = append(all, problem{Text: "The disk of node " + p.Name + " hangs or fails. Check that disk."})
		case !p.Healthy && s.LeaderID != "":
			all = append(all, problem{
				Text:    "Node " + p.Name + " has no contact with a leader. Check its network, and what it sees:",
				Command: "konsul cluster status --http-addr " + wire.ShellQuote(p.APIAddress),
			})
		case p.Healthy && p.Behind:
			all = append(all, problem{
				Text: "Node " + p.Name + " is far behind the leader. " +
					"Wait until it has caught up, or check its network and disk.",
			})
		case p.DiskLow() && p.ID != s.NodeID: // this node's disk is in the warnings
			all = append(all, problem{
				Text: "The disk of node " + p.Name + " may be too small for its next snapshot. " +
					"Add space, or delete keys and compact:",
				Command: "konsul cluster compact " + wire.ShellOperand(p.ID),
			})
		}
	}
	for _, w := range h.Warnings {
		all = append(all, problem{Text: w})
	}
	return all
}
