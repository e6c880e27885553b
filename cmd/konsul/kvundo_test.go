package main

import (
	"fmt"
	"net/http"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/server/servertest"
)

// team runs the commands of several authors on one node.
type team struct{ t *testing.T }

func newTeam(t *testing.T) team {
	t.Helper()
	t.Setenv("KONSUL_HTTP_ADDR", servertest.New(t).Addr())
	return team{t}
}

func (m team) kv(author string, code int, line string) string {
	m.t.Helper()
	m.t.Setenv("KONSUL_AUTHOR", author)
	return exits(m.t, "kv "+line, code, "")
}

// apply returns the output of a pipeline, and the index of its change.
func (m team) apply(source string) (output, index string) {
	m.t.Helper()
	m.t.Setenv("KONSUL_AUTHOR", "pipeline")
	output = exitsWithInput(m.t, source, "kv apply --prefix db/ - --keys-only -m release", 0, "")
	_, index, _ = strings.Cut(strings.TrimSpace(output), "undo: konsul kv undo ")
	return output, index
}

// runPrintedUndo runs the undo command at the end of an output, and returns its output.
func (m team) runPrintedUndo(output string) string {
	m.t.Helper()
	_, undo, _ := strings.Cut(output, "undo: konsul kv ")
	return m.kv("alice", 0, undo)
}

func TestAnUndoKeepsAndNamesTheLaterWritesOfAColleague(t *testing.T) {
	m := newTeam(t)
	m.apply("{pool: 10, user: a}")
	_, bad := m.apply("{pool: 0, user: b}")
	m.kv("bob", 0, "put db/pool_max 50")
	require.Regexp(t, `by pipeline \(unverified\): release\n.*\n  revert  db/pool\n  revert  db/user\n$`,
		m.kv("alice", 0, "undo --dry-run "+bad))

	m.kv("bob", 0, "put db/pool 5")
	refusal := m.kv("alice", 1, "undo --timeout 1m "+bad)
	require.Contains(t, refusal, " --timeout 1m0s`", "the advice has the flags of the connection")
	require.Regexp(t, `(?s)^nothing is written.*db/user.*db/pool  change \d+ by bob`, refusal)
	require.Equal(t, "b", m.kv("alice", 0, "get db/user"))

	require.Contains(t, m.kv("alice", 0, "undo "+bad+" db/user"), "revert  db/user")
	require.Contains(t, m.kv("alice", 0, "undo --partial "+bad), "nothing more to undo")
	advice := regexp.MustCompile("`konsul kv (rollback .*)`").FindStringSubmatch(refusal)
	require.Regexp(t, `revert  db/pool  replaces change \d+ by bob`, m.kv("alice", 0, advice[1]))
	require.Equal(t, strings.Fields("db/pool 10 db/pool_max 50 db/user a"),
		strings.Fields(m.kv("alice", 0, "list --values")))
	require.Contains(t, m.kv("bob", 0, "undo "+bad), "nothing to undo")
}

func TestARollbackToTheBadChangeShowsWhatItCosts(t *testing.T) {
	m := newTeam(t)
	_, bad := m.apply("pool: 0")
	m.kv("bob", 0, "put db/pool_max 50")
	for _, flag := range []string{" --dry-run", " --yes"} {
		out := m.kv("alice", 0, "rollback --prefix db/ --to "+bad+flag)
		require.Regexp(t, `delete  db/pool_max  replaces change \d+ by bob`, out)
		require.Contains(t, out, "`konsul kv show "+bad+"`")
	}
	require.Contains(t, m.kv("alice", 2, "rollback --all --to 2 --from 3"), "konsul kv undo")
}

func TestAnApplySaysWhoseRepairItReplaces(t *testing.T) {
	m := newTeam(t)
	m.apply("pool: 10")
	out, bad := m.apply("{pool: 0, added: 1}")
	require.NotContains(t, out, "warning")
	for _, author := range []string{"oncall", "pipeline"} {
		m.kv(author, 0, "undo -m outage -m details "+bad)
		repair := ` +change \d+ by ` + author + ` \(unverified\), the undo of ` + bad + ": outage\n"
		out, bad = m.apply("{pool: 0, added: 1}")
		require.Regexp(t, "warning: .*\n  db/added"+repair+"  db/pool"+repair, out)
	}
}

func TestTheUndoOfAnApplyKeepsAWriteBetweenItsTransactions(t *testing.T) {
	m := newTeam(t)
	_, from := m.apply("kept: v")
	var source strings.Builder
	var items []string
	for i := range 1024 {
		fmt.Fprintf(&source, "%d: v\n", i)
		items = append(items, fmt.Sprintf(`"db/%d":"v"`, i))
	}
	// This is like an apply that is interrupted after its first transaction.
	first, err := http.NewRequestWithContext(t.Context(), http.MethodPost,
		"http://"+os.Getenv("KONSUL_HTTP_ADDR")+"/apply?prefix=db/&more",
		strings.NewReader(`{"items":{`+strings.Join(items, ",")+"}}"))
	require.NoError(t, err)
	first.Header.Set(wire.AuthorHeader, "pipeline")
	first.Close = true
	response, err := http.DefaultClient.Do(first)
	require.NoError(t, err)
	require.NoError(t, response.Body.Close())
	m.kv("pipeline", 0, "put db/order v")
	out := exitsWithInput(t, source.String()+"last: v", "kv apply --prefix db/ - --keep-after "+from, 0, "")
	m.runPrintedUndo(out)
	require.Equal(t, "db/kept\ndb/order\n", m.kv("alice", 0, "list"))
}

func TestAnUndoOfSeveralTransactionsCanBeUndone(t *testing.T) {
	m := newTeam(t)
	var source strings.Builder
	for i := range 1025 {
		fmt.Fprintf(&source, "%d: v\n", i)
	}
	m.apply(source.String())
	out := m.kv("alice", 0, "delete --prefix db/")
	m.kv("bob", 0, "put db/later v")
	out = m.runPrintedUndo(out)
	require.Regexp(t, `(?s)1025 keys restored.*and 925 more.*undo: konsul kv undo \d+\n$`, out)
	m.kv("bob", 0, "put db/later w")
	m.runPrintedUndo(out)
	require.Equal(t, "db/later\n", m.kv("alice", 0, "list"))
}

func TestTheLogShowsEachCommitOfABusyPipeline(t *testing.T) {
	m := newTeam(t)
	const commits = 30
	for i := range commits {
		m.kv("pipeline", 0, fmt.Sprintf("put db/pool %d -m %07x", i, i))
	}
	require.Equal(t, commits, strings.Count(m.kv("alice", 0, "log --limit 100"), "by pipeline"))
}

func TestTheErrorOfASourceNamesTheLineOfTheMistake(t *testing.T) {
	exitsWithInput(t, "db:\n  a: 1\n  b: 2\n c: 3\n", "kv apply --prefix app/ -", 2, "line 4")
}

func TestAnUndoNamesALaterWriteWithTheSameResult(t *testing.T) {
	m := newTeam(t)
	_, bad := m.apply("pool: 0")
	m.kv("bob", 0, "put db/pool 0 -m deliberate")
	out := m.kv("alice", 0, "undo "+bad)
	require.Regexp(t, `delete  db/pool  also replaces change \d+ by bob .*deliberate`, out)

	m.kv("bob", 0, "put db/pool 1")
	m.kv("bob", 0, "delete db/pool -m revoked")
	_, redo, _ := strings.Cut(out, "undo: konsul kv ")
	require.Regexp(t, `restore  db/pool  also replaces .* by bob .*revoked`, m.kv("alice", 0, redo))
}

func TestAnUndoDoesNotClaimAnotherWriteOfItsAuthor(t *testing.T) {
	m := newTeam(t)
	m.apply("pool: 10")
	_, bad := m.apply("pool: 0")
	m.apply("{pool: 10, other: 1}")
	require.Regexp(t, "^nothing to undo.*\n$", m.kv("pipeline", 0, "undo "+bad))
}
