package store

import (
	"syscall"
	"testing"

	"github.com/dgraph-io/badger/v4"
	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"
)

// Badger's errors do not wrap their causes, so classifyOpen reads their text. An unknown text means
// ErrCorrupt, and the node then discards its engine. These tests provoke the real errors.

func TestBadgersLockErrorIsNotDamage(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	o := Options{Badger: small.withDefaults()}.badgerOptions(dir, hclog.NewNullLogger())
	other, err := badger.OpenManaged(o) // another program takes Badger's lock, but not the engine's
	require.NoError(t, err)
	defer other.Close()
	_, err = badger.OpenManaged(o)
	require.Error(t, err)

	err = classifyOpen(dir, err)
	require.ErrorIs(t, err, ErrLocked)
	require.NotErrorIs(t, err, ErrCorrupt)
}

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
