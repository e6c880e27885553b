package main

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/testkit"
)

// status returns the cluster's status as the node sees it.
func (n *testNode) status() (s client.Status) {
	n.t.Helper()
	resp, err := n.http.Get(n.url + "/cluster/status")
	require.NoError(n.t, err)
	defer resp.Body.Close()
	require.NoError(n.t, json.NewDecoder(resp.Body).Decode(&s))
	return s
}

func (n *testNode) members() (ids []string) {
	n.t.Helper()
	for _, p := range n.status().Peers {
		ids = append(ids, p.ID)
	}
	return ids
}

// A reset only moves the data after the node has left its own cluster, which needs a leader.
// Otherwise the cluster would keep a member that never votes again.
func TestResetAsksTheNodesOwnCluster(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	dirs := t.TempDir()
	dir := func(name string) string { return filepath.Join(dirs, name) }
	node := func(name string, args ...string) *testNode {
		t.Helper()
		return start(t, nil, append(args, "--node-id="+name, "--data-dir="+dir(name),
			"--persistence-backup-dir="+dir(name+"-backups"))...)
	}
	n1 := node("n1")
	n2, n3, n4 := node("n2", "--join="+n1.url), node("n3", "--join="+n1.url), node("n4", "--join="+n1.url)
	other := node("other")
	fresh, started := launch(t, nil, "--bootstrap-expect=0", "--data-dir="+dir("fresh"))
	fresh.url = "http://" + fresh.address(started)
	testkit.Until(t, "four voters", func() bool {
		peers := n1.status().Peers
		return len(peers) == 4 && !slices.ContainsFunc(peers, func(p client.Peer) bool { return !p.Voter })
	})
	n3.stop() // n4 keeps the majority until n3 has left
	reset := func(name string, asked *testNode, more ...string) (code int, text string) {
		t.Helper()
		code, stdout, stderr := command(t, nil,
			append([]string{"cluster", "reset", "--yes", "--data-dir=" + dir(name), "--http-addr=" + asked.url},
				more...)...)
		return code, stdout + stderr
	}
	refused := func(name string, asked *testNode, says ...string) {
		t.Helper()
		code, text := reset(name, asked)
		require.Equal(t, 1, code, text)
		for _, want := range says {
			require.Contains(t, text, want)
		}
		moved, err := filepath.Glob(filepath.Join(dir(name), "damaged-*"))
		require.NoError(t, err)
		for _, path := range moved {
			require.Equal(t, ".moving", filepath.Ext(path))
		}
	}
	refused("n3", fresh, "is in no cluster", "name other nodes")
	refused("n3", other, "is of cluster "+n1.status().ClusterID, "name other nodes")
	// A reset that was interrupted after it had moved node-id and cluster.json.
	moving := filepath.Join(dir("n3"), "damaged-20260102-030405.moving")
	require.NoError(t, os.Mkdir(moving, 0o700))
	for _, name := range []string{"node-id", "cluster.json"} {
		require.NoError(t, os.Rename(filepath.Join(dir("n3"), name), filepath.Join(moving, name)))
	}
	refused("n3", other, "is of cluster "+n1.status().ClusterID)
	require.ElementsMatch(t, []string{"n1", "n2", "n3", "n4"}, n1.members())

	code, stdout, stderr := command(t, nil, "cluster", "reset", "--yes", "--json", "--data-dir="+dir("n3"),
		"--http-addr="+n2.url+",")
	require.Zero(t, code, stderr)
	require.JSONEq(t, `{"node_id":"n3","moved_to":"`+strings.TrimSuffix(moving, ".moving")+`"}`, stdout)
	require.Empty(t, stderr)
	testkit.Until(t, "n1 to learn of the change", func() bool { return len(n1.members()) == 3 })
	require.ElementsMatch(t, []string{"n1", "n2", "n4"}, n1.members())
	code, text := reset("n3", fresh)
	require.Zero(t, code, text)
	require.Contains(t, text, "Nothing to do")

	// A reset that was interrupted after the node had left.
	n4.stop()
	code, _, stderr = command(t, nil, "cluster", "leave", "n4", "--http-addr="+n1.url)
	require.Zero(t, code, stderr)
	code, text = reset("n4", n1)
	require.Zero(t, code, text)

	n2.stop()
	testkit.Until(t, "the loss of the leader", func() bool { return n1.status().LeaderID == "" })
	code, text = reset("n2", n1, "--timeout=2s")
	require.Equal(t, 1, code, text)
	require.Contains(t, text, "nothing was changed here")
	require.Contains(t, text, "the other nodes need a leader")
	require.FileExists(t, filepath.Join(dir("n2"), "node-id"))
	for _, n := range []*testNode{n1, other, fresh} {
		n.cancel()
		require.Zero(t, n.wait())
	}
}

func TestRecoverSaysWhatItDidInJSON(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	n := start(t, nil, "--node-id=n1", "--data-dir="+dir)
	status := n.status()
	n.stop()
	var plan strings.Builder
	dryRun := []string{"cluster", "recover", "--dry-run", "--data-dir=" + dir, "--raft-addr=moved:7000"}
	require.Zero(t, run(t.Context(), dryRun, program{stdout: &plan, stderr: &plan}, func() {}), plan.String())
	require.Contains(t, plan.String(), "n1 (moved:7000)")
	code, stdout, stderr := command(t, nil, "cluster", "recover", "--yes", "--json", "--data-dir="+dir)
	require.Zero(t, code, stderr)
	var said struct {
		NodeID    string `json:"node_id"`
		ClusterID string `json:"cluster_id"`
		Index     uint64
		KeptIn    string `json:"kept_in"`
	}
	require.NoError(t, json.Unmarshal([]byte(stdout), &said), stdout)
	require.Equal(t, "n1", said.NodeID)
	require.Equal(t, status.ClusterID, said.ClusterID)
	require.NotZero(t, said.Index)
	require.Contains(t, plan.String(), fmt.Sprintf("term %d, index %d.", status.Term, said.Index))
	require.Equal(t, status.Term, status.LastLogTerm)
	require.Equal(t, status.Term, status.Peers[0].LastLogTerm)
	require.DirExists(t, said.KeptIn)
}
