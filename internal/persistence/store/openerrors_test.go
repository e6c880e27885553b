package store

import (
	"syscall"
	"testing"

	"github.com/dgraph-io/badger/v4"
	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"
)

func TestTheEngineAndOtherUsersOfBadgerExcludeEachOther(t *testing.T) {
	t.Parallel()
	s := &Store{opts: Options{Badger: small.withDefaults()}, log: hclog.NewNullLogger(), closing: t.Context()}
	d := &Dir{store: s, path: t.TempDir()}
	d.guard = d.newGuard()
	o := s.opts.badgerOptions(d.path, s.log).WithBypassLockGuard(false)
	require.NoError(t, d.openBadger(o.MemTableSize))
	_, err := badger.OpenManaged(o)
	require.ErrorContains(t, err, "Cannot acquire directory lock")
	require.NoError(t, d.bdb.Close())
	d.closeOwnFiles()

	other, err := badger.OpenManaged(o)
	require.NoError(t, err)
	defer other.Close()
	err = d.openBadger(o.MemTableSize)
	require.ErrorIs(t, err, ErrLocked)
	require.NotErrorIs(t, err, ErrCorrupt)
}

// Badger's errors do not wrap their causes, so classifyOpen reads their text. An unknown text means
// ErrCorrupt, and the node then discards its engine.
//
// The limit applies to the whole process, so this test is not parallel.
func TestBadgersErrorForTooManyFilesIsNotDamage(t *testing.T) {
	dir := t.TempDir()
	var limit syscall.Rlimit
	require.NoError(t, syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit))
	require.NoError(t, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Max: limit.Max}))
	_, err := badger.OpenManaged(badger.DefaultOptions(dir).WithLogger(nil))
	require.NoError(t, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &limit))
	require.Error(t, err)

	err = classifyOpen(dir, err)
	require.NotErrorIs(t, err, ErrCorrupt)
	require.ErrorContains(t, err, "ulimit -n")
}
