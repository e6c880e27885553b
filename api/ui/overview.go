package ui

import (
	"strings"

	"github.com/neogan74/konsul/client/wire"

	"github.com/neogan74/konsul/api/service"
	"github.com/neogan74/konsul/cluster"
)

type member struct {
	wire.Peer
	Lag uint64
	URL string
}

// problem is something that is wrong, and a command that helps.
type problem struct{ Text, Command string }

func overviewPage(c *call) error {
	if err := c.ui.svc.Readable(); err != nil {
		return err
	}
	s, err := c.ui.svc.Admin.Status(c.Context(), c.Caller())
	if err != nil {
		return err
	}
	h, err := c.ui.svc.Admin.Health(c.Context(), c.Caller())
	if err != nil {
		return err
	}
	members := make([]member, len(s.Peers))
	var newest uint64
	for _, p := range s.Peers {
		newest = max(newest, p.AppliedIndex)
	}
	for i, p := range s.Peers {
		members[i] = member{p, newest - p.AppliedIndex, urlOf(p)}
	}
	d := data{"Status": s, "Data": h.Persistence, "Members": members, "Problems": problems(s, h), "Charts": c.ui.samples.charts()}
	if t, err := failingInstances(c); err == nil { // the page must also work on a node that cannot read its data
		d["Failing"] = t
	}
	return c.page("overview", "Overview", d)
}

// failingInstances counts the instances that do not pass and that the token may read. It does not
// wait for the leader.
func failingInstances(c *call) (tally, error) {
	v, err := c.ui.svc.Registry.Open(c.Context(), c.Caller(), service.ReadOptions{Stale: true})
	if err != nil {
		return tally{}, err
	}
	defer v.Close()
	return countFailing(v.NotPassing("")), nil
}

func urlOf(p wire.Peer) string {
	if strings.HasPrefix(p.APIAddress, "https://") {
		return p.APIAddress
	}
	return "http://" + p.APIAddress
}

func problems(s wire.Status, h wire.Health) (all []problem) {
	if s.LeaderID == "" {
		all = append(all, problem{"There is no leader, so writes fail. Start a majority of the nodes. Only if they are lost for good, see:", "konsul cluster recover --help"})
	} else if h.Reason != "" && !strings.HasPrefix(h.Reason, cluster.ErrVotersUnavailable.Error()) { // the loop names each voter
		all = append(all, problem{Text: "This node is not healthy: " + h.Reason})
	}
	for _, p := range s.Peers {
		switch {
		case p.Unreachable && s.LeaderID == "": // it cannot be removed now
			all = append(all, problem{Text: "Node " + p.ID + " is unreachable. Start it, or check its network."})
		case p.Unreachable:
			all = append(all, problem{"Node " + p.ID + " is unreachable. Writes go on while a majority runs. Start it. If it is lost for good, remove it:", "konsul cluster leave " + p.ID})
		case p.Diverged:
			all = append(all, problem{"The data of node " + p.ID + " differs from the majority's. Stop the node and reset it:", "konsul cluster reset --data-dir DIR --http-addr OTHER-NODES"})
		case p.DiskFull:
			all = append(all, problem{"The disk of node " + p.ID + " is full. Add space, or delete keys and compact:", "konsul cluster compact " + p.ID})
		case !p.Healthy && s.LeaderID != "":
			all = append(all, problem{"Node " + p.ID + " has no contact with a leader. Check its network, and what it sees:", "konsul cluster status --http-addr " + p.APIAddress})
		}
	}
	for _, w := range h.Warnings {
		all = append(all, problem{Text: w})
	}
	return all
}
