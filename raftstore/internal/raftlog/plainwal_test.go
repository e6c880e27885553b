package raftlog_test

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	"github.com/hashicorp/raft-wal/metadb"
	"github.com/stretchr/testify/require"
)

// These tests show faults of raft-wal without Konsul's code. Each passes while its fault exists.
// See "Workarounds for raft-wal" in docs/dependencies.md.

func canGo(workaround string) string {
	return "raft-wal no longer shows this fault, so this workaround can go: " + workaround
}

// openPlain opens raft-wal, or fails the test with the message.
func openPlain(t *testing.T, dir, message string) *wal.WAL {
	t.Helper()
	w, err := wal.Open(dir, wal.WithSegmentSize(64<<10), wal.WithLogger(hclog.NewNullLogger()))
	require.NoError(t, err, message)
	t.Cleanup(func() { w.Close() })
	return w
}

// threeBatches returns a new log with the entries 1 to 3, each synced in its own batch.
func threeBatches(t *testing.T) (w *wal.WAL, dir string) {
	t.Helper()
	dir = t.TempDir()
	w = openPlain(t, dir, "creating the log")
	for index := uint64(1); index <= 3; index++ {
		require.NoError(t, w.StoreLog(&raft.Log{Index: index, Term: 1, Data: fmt.Appendf(nil, "value %d", index)}))
	}
	return w, dir
}

// damage edits the only file in dir that matches the pattern.
func damage(t *testing.T, dir, pattern string, edit func([]byte) []byte) {
	t.Helper()
	paths, err := filepath.Glob(filepath.Join(dir, pattern))
	require.NoError(t, err)
	require.Len(t, paths, 1)
	content, err := os.ReadFile(paths[0])
	require.NoError(t, err)
	damaged := edit(bytes.Clone(content))
	require.False(t, bytes.Equal(content, damaged), "the format has changed: adapt this test")
	require.NoError(t, os.WriteFile(paths[0], damaged, 0o600))
}

func TestPlainWALReturnsADamagedEntry(t *testing.T) {
	t.Parallel()
	w, dir := threeBatches(t)
	require.NoError(t, w.Close())
	damage(t, dir, "*.wal", func(b []byte) []byte {
		return bytes.ReplaceAll(b, []byte("value 1"), []byte("value 9"))
	})

	fixed := canGo("the checksums of entrysum.go, if raft-wal now verifies every read")
	var entry raft.Log
	require.NoError(t, openPlain(t, dir, fixed).GetLog(1, &entry), fixed)
	require.Equal(t, "value 9", string(entry.Data), fixed)
}

func TestPlainWALReturnsADamagedTerm(t *testing.T) {
	t.Parallel()
	const term = 0x01020305 // occurs nowhere else in the file
	key := []byte("CurrentTerm")
	w, dir := threeBatches(t)
	require.NoError(t, w.SetUint64(key, term))
	require.NoError(t, w.Close())
	damage(t, dir, metadb.FileName, func(b []byte) []byte {
		return bytes.ReplaceAll(b, binary.LittleEndian.AppendUint64(nil, term),
			binary.LittleEndian.AppendUint64(nil, term-1))
	})

	fixed := canGo("the file with a checksum in walmeta.go")
	stored, err := openPlain(t, dir, fixed).GetUint64(key)
	require.NoError(t, err, fixed)
	require.EqualValues(t, term-1, stored, fixed)
}

func TestPlainWALDropsBatchesAfterDamage(t *testing.T) {
	t.Parallel()
	w, dir := threeBatches(t)
	require.NoError(t, w.Close())
	damage(t, dir, "*.wal", func(b []byte) []byte {
		const typeOfFirstFrame = 32 // follows the header of the file
		b[typeOfFirstFrame] ^= 0x80
		return b
	})

	fixed := canGo("checkTail in walcheck.go")
	last, err := openPlain(t, dir, fixed).LastIndex()
	require.NoError(t, err, fixed)
	require.Zero(t, last, fixed)
}

func TestPlainWALDeletesSegmentsWithoutMetadata(t *testing.T) {
	t.Parallel()
	// The log begins at 100, as after a snapshot. A segment that begins at 1 would be noticed,
	// because it has the name of a new log's first segment.
	dir := t.TempDir()
	w := openPlain(t, dir, "creating the log")
	require.NoError(t, w.StoreLog(&raft.Log{Index: 100, Term: 1}))
	require.NoError(t, w.Close())
	segments, err := filepath.Glob(filepath.Join(dir, "*.wal"))
	require.NoError(t, err)
	require.Len(t, segments, 1)
	require.NoError(t, os.Remove(filepath.Join(dir, metadb.FileName)))

	fixed := canGo("the search for segments in walMeta.Load")
	openPlain(t, dir, fixed)
	require.NoFileExists(t, segments[0], fixed)
}

func TestPlainWALReturnsARemovedEntry(t *testing.T) {
	t.Parallel()
	w, _ := threeBatches(t)
	require.NoError(t, w.DeleteRange(1, 2))
	require.NoError(t, w.GetLog(1, new(raft.Log)), canGo("the comparison with the first index in Log.Stored"))
}
