package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/neogan74/konsul/client"
)

// surveyTimeout bounds the requests to all addresses. A node waits a second for its lost peers.
const surveyTimeout = 3 * time.Second

// survivors is the state of a cluster without a leader, from all nodes that respond.
type survivors struct {
	// nodes are the members that respond, the one with the newest log first.
	nodes []client.Peer
	// voters is the number of voters; responding is how many of them are in nodes.
	voters, responding int
	// led is the id of another node that has contact with a leader; "" = none.
	led string
}

// survey returns the given status, followed by the status of each address that responds. One node
// is not enough: it may not reach all members, or may not have their entries in its log.
func survey(ctx context.Context, c *client.Client, first client.Status) []client.Status {
	all := []client.Status{first}
	nodes := c.Cluster().Nodes(ctx)
	if len(nodes) == 1 {
		return all
	}
	ctx, cancel := context.WithTimeout(ctx, surveyTimeout)
	defer cancel()
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, one := range nodes {
		wg.Go(func() {
			if s, err := one.Cluster().Status(ctx); err == nil {
				mu.Lock()
				defer mu.Unlock()
				all = append(all, s)
			}
		})
	}
	wg.Wait()
	return all
}

// compareLogs orders the members of the first cluster in all as a Raft election does: by the term
// of the last log entry, then by its index. A longer log of an older term ends with entries that
// were never acknowledged.
func compareLogs(all []client.Status) (out survivors) {
	var newest client.Status // it has the newest list of members
	for _, s := range all {
		otherCluster := newest.ClusterID != "" && s.ClusterID != newest.ClusterID
		if s.LastLogIndex == 0 || s.State == stateRemoved || otherCluster {
			continue
		}
		byTerm := cmp.Compare(s.LastLogTerm, newest.LastLogTerm)
		byIndex := cmp.Compare(s.LastLogIndex, newest.LastLogIndex)
		if cmp.Or(byTerm, byIndex) > 0 {
			newest = s
		}
		out.add(s.Peers, all[0].NodeID)
	}
	slices.SortFunc(out.nodes, func(a, b client.Peer) int {
		return cmp.Or(
			cmp.Compare(b.LastLogTerm, a.LastLogTerm),
			cmp.Compare(b.LastLogIndex, a.LastLogIndex),
			cmp.Compare(a.ID, b.ID),
		)
	})
	for _, p := range newest.Peers {
		if p.Voter {
			out.voters++
			if out.has(p.ID) {
				out.responding++
			}
		}
	}
	return out
}

// add records the members of one status. own is the node whose status the command prints.
func (s *survivors) add(peers []client.Peer, own string) {
	for _, p := range peers {
		if p.Healthy && p.ID != own {
			s.led = p.ID
		}
		if p.LastLogIndex > 0 && !s.has(p.ID) {
			s.nodes = append(s.nodes, p)
		}
	}
}

func (s *survivors) has(id string) bool {
	return slices.ContainsFunc(s.nodes, func(p client.Peer) bool { return p.ID == id })
}

// recoverFrom returns the node to recover from; "" if the cluster does not need a recovery.
func (s *survivors) recoverFrom() string {
	if len(s.nodes) == 0 || s.led != "" || s.responding > s.voters/2 {
		return ""
	}
	return s.nodes[0].ID
}

// print prints what to do next.
func (s *survivors) print(out io.Writer) (err error) {
	switch {
	case len(s.nodes) == 0:
	case s.led != "":
		_, err = fmt.Fprintf(out, "\nNode %s has contact with a leader, so the cluster needs no recovery. "+
			"If this node does not find the leader soon, check its disk and the network to its Raft port.\n", s.led)
	case s.recoverFrom() == "":
		_, err = fmt.Fprintf(out, "\n%d of %d voters respond, so the cluster needs no recovery. "+
			"If they elect no leader, check their disks and the network between their Raft ports.\n",
			s.responding, s.voters)
	default:
		rows := [][]string{{"NODE", "RAFT ADDRESS", "LAST LOG TERM", "LAST LOG INDEX"}}
		for _, p := range s.nodes {
			rows = append(rows, []string{p.ID, p.Address, number(p.LastLogTerm), number(p.LastLogIndex)})
		}
		fmt.Fprintf(out, "\nNo majority: %d of %d voters respond. Start the others if their disks still exist.\n\n",
			s.responding, s.voters)
		if err := table(out, rows); err != nil {
			return err
		}
		_, err = fmt.Fprintf(out,
			"\nIf the others are lost for good, recover from %[1]s: it has the newest log. "+
				"Stop all nodes, and run on %[1]s:\n"+
				"  konsul cluster recover --data-dir DIR\n", s.recoverFrom())
	}
	return err
}
