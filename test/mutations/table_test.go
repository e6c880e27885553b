// Package mutations breaks Konsul on purpose, to show that the fault tests can fail: `make
// test-mutations`. The broken source exists only in an overlay of the go command.
package mutations

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// root is the top directory of the repository.
const root = "../.."

// mutation is a defect, and the test that detects it.
type mutation struct {
	name string
	// The defect replaces old, which occurs once in file, by new.
	file, old, new string
	// test is in the directory pkg and needs the build tag tag, if any. Tests below test/ run
	// against a mutated program. The others are mutated themselves.
	pkg, tag, test string
	// message matches a failure that is about the broken property. No other failure counts.
	message string
}

var mutations = []mutation{
	{
		name: "no fsync of the log", file: "raftstore/internal/raftlog/vfs.go",
		old: "fdatasync(f.File), ", new: "",
		pkg: "test/fault", tag: "fault", test: "TestPowerCutBeforeTheFirstSnapshot",
		// A node that has kept more of its log than the others reports the loss before the ledger.
		message: `lost \S+, acknowledged at index \d+|log entry \d+ differs from that of node`,
	},
	{
		name: "no fsync of the engine", file: "internal/persistence/mvcc/durable.go",
		old: "eng.logs.Sync(ctx)", new: "ctx.Err()",
		pkg: "internal/persistence/mvcc", tag: "failpoints", test: "TestPowerCut",
		message: `durable data is lost: .*`,
	},
	{
		name: "a read without the leadership check", file: "raftstore/readindex.go",
		old: "s.confirmLeadership(ctx, term); err", new: "ctx.Err(); err",
		pkg: "test/cluster", tag: "cluster", test: "TestAResumedLeaderServesNothingStale",
		message: `after the new value was acknowledged at \d+, the old leader said "old"`,
	},
	{
		name: "a read that trusts VerifyLeader", file: "raftstore/readindex.go",
		old: "ok, next := s.acks.Confirmed(self, s.voters(), term, number)", new: "ok, next := true, ctx.Done()",
		pkg: "raftstore", test: "TestOldAcknowledgementsDoNotConfirmARead",
		message: `a deposed leader answered a linearizable read with "old"`,
	},
	{
		name: "a vote that is not stored", file: "raftstore/internal/raftlog/stable.go",
		old: "s.live().Set(keyVote, vote)", new: "s.live().Set(keyVote, vote[:0])",
		pkg: "test/cluster", tag: "cluster", test: "TestAVoteSurvivesAKill",
		message: `voted for two candidates in one term`,
	},
	{
		name: "a dropped watch event", file: "api/service/watch.go",
		old: "if len(events) > 0 {", new: "if len(events) > 0 && events[0].Index%50 != 0 {",
		pkg: "test/cluster", tag: "cluster", test: "TestWatchersMissAndRepeatNothing",
		message: `\d+ acknowledged writes are no events`,
	},
	{
		name: "an early TTL", file: "fsm/entry.go",
		old: "now + min(ttl, ", new: "now + min(ttl-ttl/10, ",
		pkg: "test/cluster", tag: "cluster", test: "TestTTLWithoutFaults",
		message: `with ttl \S+ went \S+ early`,
	},
	{
		name: "an unchecked CAS", file: "fsm/kv.go",
		old: "cas == nil || *cas == kv.GetModifyIndex()", new: "true",
		pkg: "test/cluster", tag: "cluster", test: "TestLinearizableUnderFaults",
		message: `not linearizable \(Illegal\)`,
	},
	{
		name: "a repeated forward", file: "raftstore/apply.go",
		old: "ErrOutcomeUnknown, addr, err)", new: "ErrNoLeader, addr, err)",
		pkg: "test/cluster", tag: "cluster", test: "TestLeaderKilledFiveTimesUnderLoad",
		message: `\S+ was applied twice.*`,
	},
	{
		name: "a torn snapshot", file: "internal/persistence/mvcc/snapshot.go",
		old: "return sw.Write(snapshot.Record{Key: key, Value: value, Version: version})",
		new: "if version > h.Index-50 && len(value) > 1000 { return nil }; " + // valid checksums, missing keys
			"return sw.Write(snapshot.Record{Key: key, Value: value, Version: version})",
		pkg: "test/cluster", tag: "cluster", test: "TestAFollowerCatchesUpThroughASnapshot",
		message: `the states differ at index \d+`,
	},
	{
		name: "reused indexes after a restore", file: "raftstore/restore/proposer.go",
		old: "Index: next,", new: "Index: min(next, src.Header().Index+1),",
		pkg: "test/cluster", tag: "cluster", test: "TestARestoreReusesNoIndex",
		message: `index \d+ is used again`,
	},
	{
		name: "a stale shared response", file: "api/service/sharedresponses.go",
		old: "(s.version == other.version || s.index >= other.index)", new: "true",
		pkg: "test/cluster", tag: "cluster", test: "TestBlockingQueriesMissNothing",
		message: `the client has ".*", the cluster "`,
	},
}

// source returns the mutated file.
func (m mutation) source(t *testing.T) []byte {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(root, m.file))
	require.NoError(t, err)
	require.Equal(t, 1, strings.Count(string(b), m.old), "%s must have %q once: update the mutation", m.file, m.old)
	return []byte(strings.Replace(string(b), m.old, m.new, 1))
}

func TestMutationsApply(t *testing.T) {
	for _, m := range mutations {
		t.Run(m.name, func(t *testing.T) { m.source(t) })
	}
}
