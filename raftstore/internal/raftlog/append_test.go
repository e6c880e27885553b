package raftlog

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	"github.com/stretchr/testify/require"
)

func TestTheLogContinuesAfterItCouldNotCreateASegment(t *testing.T) {
	s := nineEntries(t, func(err error) { t.Error(err) })
	store := func(index uint64) error {
		return s.StoreLog(&raft.Log{Index: index, Term: 9, Type: raft.LogNoop})
	}
	next := filepath.Join(s.Dir, fmt.Sprintf("%020d-%016x.wal", 11, 1))
	require.NoError(t, os.Mkdir(next, 0o700)) // takes the name of the next segment
	s.EndSegment()
	require.NoError(t, store(10))
	require.ErrorIs(t, s.raw().StoreLog(&raft.Log{Index: 11}), wal.ErrSealed)

	require.NoError(t, os.Remove(next))
	require.NoError(t, store(11))
}
