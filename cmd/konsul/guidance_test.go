package main

import (
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit"
)

func TestHelpHasGroups(t *testing.T) {
	_, help, _ := command(t, nil, "--help")
	require.Contains(t, help, "\nKeys:\n  kv ")
	require.NotContains(t, help, "Additional Commands", "add the command to commandGroups")
}

func TestATypoSuggestsNoDestructiveCommand(t *testing.T) {
	for _, typo := range []string{"cluster lease", "cluster rest", "kv select"} {
		_, _, stderr := command(t, nil, strings.Fields(typo)...)
		require.Contains(t, stderr, "the commands are", typo)
	}
	_, _, stderr := command(t, nil, "cluster", "recove")
	require.Contains(t, stderr, "recover, reset")
}

func TestANodeGuidesANewUser(t *testing.T) {
	t.Parallel()
	n := start(t, quickElection, "--data-dir="+t.TempDir(), "--node-id=n1")
	defer n.stop()
	konsul := func(line string) (stdout, stderr string) {
		t.Helper()
		_, stdout, stderr = command(t, nil, strings.Fields(line+" --http-addr "+n.url)...)
		return stdout, stderr
	}
	n.logs("console=" + n.url + "/ui/")
	leader, _ := konsul("cluster leader")
	require.Equal(t, "n1\n", leader)
	leader, _ = konsul("cluster leader --json")
	require.Contains(t, leader, `{"leader_id":"n1","leader_addr":`)

	output := `disk\nfull\u001b` + strings.Repeat("x", 200)
	status, body := n.send("POST", "/import", "", `{
		"nodes": {"db1": {"address": "10.0.0.1", "checks": [
			{"id": "disk", "passive": true, "status": "critical", "output": "`+output+`"}]}},
		"services": {"db": {"instances": [
			{"node": "db1", "depends_on_node": true, "address": "10.0.0.1", "port": 1, "checks": [
				{"id": "lag", "passive": true, "status": "warning", "output": "9 s"}]}]}}}`)
	require.Equal(t, http.StatusOK, status, body)
	service, _ := konsul("service get db")
	require.Contains(t, service,
		"\n\ndb: check lag is warning: 9 s\nnode db1: check disk is critical: disk full")
	require.Regexp(t, `full\\x1bx{190}\.\.\.\n$`, service, "the output is escaped and shortened")

	n.put("app/a", "1")
	watch, _ := launchProgram(t, nil, "kv", "watch", "app/*", "--http-addr", n.url)
	testkit.Until(t, "the hint of the watch", func() bool {
		return strings.Contains(watch.stderr.String(), "is not a wildcard")
	})
	watch.cancel()
	file := t.TempDir() + "/export.json"
	withPattern := []string{
		"kv list app/*", "kv get app/*", "kv log app/*", "kv diff app/* --from 1",
		"export --prefix app/* " + file, "import --prefix app/* " + file,
		"kv rollback --prefix app/* --to 1", "kv delete app/*", "kv delete app/* --prefix",
		"kv log --key app/*", "session end-delay app/* --prefix",
	}
	for _, line := range []string{"kv log --author ci/*", "service list --tag v*", "service list --detail --meta a=*"} {
		_, stderr := konsul(line)
		require.Contains(t, stderr, "must match exactly", line)
	}
	for _, line := range withPattern {
		_, stderr := konsul(line)
		require.Regexp(t, "is not a wildcard.*`konsul kv list app/`", stderr, line)
	}
	for _, line := range withPattern {
		n.put("app/*", "a key may have a star")
		_, stderr := konsul(line)
		require.NotContains(t, stderr, "wildcard", line)
	}
}
