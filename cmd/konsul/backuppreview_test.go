package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestADryRunOfARestoreDescribesEveryKindOfSource(t *testing.T) {
	t.Parallel()
	n, key := encryptedNode(t)
	dir := t.TempDir()
	full, increment := filepath.Join(dir, "full.snap"), filepath.Join(dir, "increment.snap")
	indexIn := func(out string) string {
		_, index, _ := strings.Cut(out, "index ")
		index, _, _ = strings.Cut(index, ",")
		return index
	}
	local := indexIn(n.konsul(0, "backup", "save", full))
	onNode := indexIn(n.konsul(0, "backup", "save", "--on-node", "full.snap"))
	n.put("size", "1")
	n.konsul(0, "backup", "save", increment, "--since", local)
	n.konsul(0, "backup", "save", "--on-node", "increment.snap", "--since", onNode)
	n.put("color", "green")
	n.put("shape", "round")
	log := n.konsul(0, "kv", "log", "--json")

	dryRun := []string{"backup", "restore", "--dry-run"}
	for _, c := range []struct {
		source []string
		keys   string
	}{
		{[]string{full}, "1"},
		{[]string{full, "--yes", "--key-file", key}, "1"},
		{[]string{full, increment, "--yes"}, "2"},
		{[]string{full, increment, "--key-file", key}, "2"},
		{[]string{dir, "--key-file", key}, "2"},
		{[]string{"--on-node", "full.snap", "increment.snap"}, "2"},
	} {
		out := n.konsul(0, append(dryRun, c.source...)...)
		require.Regexp(t, `\(this cluster\)\ntime +now +20\S+ \(\w+ ago\)\nkeys +3 +`+c.keys+`\nservices +0 +0\n`,
			out, c.source)
	}
	n.konsul(1, append(dryRun, increment)...)
	n.konsul(3, append(dryRun, "--on-node", "missing.snap")...)
	n.konsul(2, append(dryRun, full, "--data-dir", t.TempDir())...)
	require.Equal(t, "green", n.get("color"))
	require.Equal(t, log, n.konsul(0, "kv", "log", "--json"))

	other := start(t, quickElection, "--persistence-enabled=false")
	defer other.stop()
	require.Contains(t, other.konsul(1, append(dryRun, full)...), "give the key with --key-file")
	require.Contains(t, other.konsul(0, append(dryRun, full, "--key-file", key, "--json")...), `"same_cluster":false`)
	file, err := os.Open(full)
	require.NoError(t, err)
	defer file.Close()
	var out strings.Builder
	args := append(dryRun, "-", "--key-file", key, "--http-addr", other.url)
	require.Zero(t, run(t.Context(), args, program{stdin: file, stdout: &out, stderr: &out}, func() {}), &out)
	require.Contains(t, out.String(), n.status().ClusterID+" (ANOTHER CLUSTER)")
	require.Regexp(t, `keys +0 +1\n`, out.String())
}
