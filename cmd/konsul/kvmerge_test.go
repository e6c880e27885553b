package main

import (
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestARefusedUndoLeadsToAMerge(t *testing.T) {
	m := newTeam(t)
	m.apply(`file: "secret\nb\nc"`)
	_, bad := m.apply(`file: "bad\nb\nc"`)
	m.apply(`file: "bad\nb\nd"`)
	m.apply(`file: "bad\nb\ne"`)
	refusal := m.kv("alice", 1, "undo -m why "+bad+" db/file")
	require.Contains(t, refusal, "to discard 2 later changes of db/file")
	merge := "undo " + bad + " --merge -m why db/file"
	require.Contains(t, refusal, "`konsul kv "+merge+"`")

	require.NotContains(t, m.kv("alice", 0, merge+" --dry-run"), "+secret")
	require.NotContains(t, m.kv("alice", 0, merge+" --dry-run --json"), "secret")
	preview := m.kv("alice", 0, merge+" --dry-run --show-stored")
	require.Contains(t, preview, "  -bad\n  +secret\n")

	m.apply(`file: "bad\nb\nunseen"`)
	m.kv("alice", 1, merge+" "+regexp.MustCompile(`--merge-at \d+`).FindString(preview))
	require.Contains(t, m.kv("alice", 0, merge), "merge  db/file  keeps the edits")
	require.Equal(t, "secret\nb\nunseen", m.kv("alice", 0, "get db/file"))

	require.Contains(t, m.kv("alice", 0, "undo "+bad), "already written the keys back")
	require.Contains(t, m.kv("bob", 0, "undo "+bad), "already reverted")
}

func TestARefusedUndoSuggestsNoMergeOfOverlappingEdits(t *testing.T) {
	m := newTeam(t)
	m.apply("pool: 10")
	_, bad := m.apply("pool: 0")
	m.kv("bob", 0, "put db/pool 5")
	m.kv("bob", 0, "put db/pool 5")
	refusal := m.kv("alice", 1, "undo "+bad)
	require.NotContains(t, refusal, "--merge")
	require.Contains(t, refusal, "to discard 1 later change of db/pool")
	require.Contains(t, m.kv("alice", 1, "undo --merge "+bad), "not merged: the edits overlap")
}
