package ui

import (
	"cmp"
	"net/http"
	"strings"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/persistence/registry"
)

type health struct {
	Reason      string
	Warnings    []string
	Persistence client.PersistenceHealth
}

type member struct {
	client.Peer
	Lag    uint64
	URL    string
	Silent bool
}

// problem is something that is wrong, and a command that helps.
type problem struct{ Text, Command string }

func overviewPage(c *call) error {
	var s client.Status
	var h health
	if err := cmp.Or(c.ask(http.MethodGet, "/cluster/status", nil, &s), c.ask(http.MethodGet, "/health", nil, &h)); err != nil {
		return err
	}
	members := make([]member, len(s.Peers))
	var newest uint64
	for _, p := range s.Peers {
		newest = max(newest, p.AppliedIndex)
	}
	for i, p := range s.Peers {
		members[i] = member{p, newest - p.AppliedIndex, urlOf(p), silent(p)}
	}
	d := data{"Status": s, "Data": h.Persistence, "Members": members, "Problems": problems(s, h), "Charts": c.ui.samples.charts()}
	if n, err := unhealthyInstances(c); err == nil { // the page must also work on a node that cannot read its data
		d["Unhealthy"] = n
	}
	return c.page("overview", "Overview", d)
}

// unhealthyInstances counts those that the token may read. It does not wait for the leader.
func unhealthyInstances(c *call) (n int, err error) {
	v, _, err := c.Read(api.ReadRequest{Stale: true})
	if err != nil {
		return 0, err
	}
	defer v.Close()
	err = v.Services(func(in registry.Instance) error {
		if !in.Healthy {
			n++
		}
		return nil
	})
	return n, err
}

// silent reports whether a node did not answer. One that answers has no last contact either while there is no leader.
func silent(p client.Peer) bool { return p.LastContactMS < 0 && p.Version == "" }

func urlOf(p client.Peer) string {
	if strings.HasPrefix(p.APIAddress, "https://") {
		return p.APIAddress
	}
	return "http://" + p.APIAddress
}

func problems(s client.Status, h health) (all []problem) {
	if s.LeaderID == "" {
		all = append(all, problem{"There is no leader, so writes fail. Start a majority of the nodes. Only if they are lost for good, see:", "konsul cluster recover --help"})
	} else if h.Reason != "" {
		all = append(all, problem{Text: "This node is not healthy: " + h.Reason})
	}
	for _, p := range s.Peers {
		switch {
		case silent(p) && s.LeaderID == "": // it cannot be removed now
			all = append(all, problem{Text: "Node " + p.ID + " does not answer. Start it, or check its network."})
		case silent(p):
			all = append(all, problem{"Node " + p.ID + " does not answer. Writes go on while a majority runs. Start it. If it is lost for good, remove it:", "konsul cluster leave " + p.ID})
		case p.DiskFull:
			all = append(all, problem{"The disk of node " + p.ID + " is full. Add space, or delete keys and compact:", "curl -X POST " + urlOf(p) + "/admin/compact"})
		case !p.Healthy && s.LeaderID != "":
			all = append(all, problem{"Node " + p.ID + " has no contact with a leader. Check its network, and what it sees:", "konsul cluster status --http-addr " + p.APIAddress})
		}
	}
	for _, w := range h.Warnings {
		all = append(all, problem{Text: w})
	}
	return all
}
