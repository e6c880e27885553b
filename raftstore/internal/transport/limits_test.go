package transport

import (
	"testing"

	"github.com/hashicorp/raft"

	"github.com/neogan74/konsul/fsm/command"
)

// Each message that Raft sends has a limit, and a larger one does not reach Raft. Neither does a
// configuration that cannot be decoded.
func TestRaftsMessagesHaveLimits(t *testing.T) {
	full := make([]*raft.Log, mostEntries)
	for i := range full {
		full[i] = &raft.Log{Data: make([]byte, 16), Extensions: command.Stamp{Cluster: 1}.Encode()}
	}
	huge := &raft.Log{Data: make([]byte, command.MaxEntryBytes+entryHead)}
	over := make([]*raft.Log, mostEntries+1) // one entry, many times
	for i := range over {
		over[i] = huge
	}
	members := raft.EncodeConfiguration(raft.Configuration{Servers: []raft.Server{{ID: "n1", Address: "n1:1"}}})
	for _, test := range []struct {
		cmd     any
		refused bool
	}{
		{cmd: &raft.AppendEntriesRequest{Entries: full}},
		{cmd: &raft.AppendEntriesRequest{Entries: over[:mostEntries]}},
		{cmd: &raft.AppendEntriesRequest{Entries: over}, refused: true},
		{cmd: &raft.RequestVoteRequest{}},
		{cmd: &raft.RequestPreVoteRequest{}},
		{cmd: &raft.RequestVoteRequest{RPCHeader: raft.RPCHeader{ID: make([]byte, smallMessage+1)}}, refused: true},
		{cmd: &raft.TimeoutNowRequest{}},
		{cmd: &raft.InstallSnapshotRequest{Size: 1 << 40}},
		{cmd: &raft.InstallSnapshotRequest{Configuration: make([]byte, maxMembership+1)}, refused: true},
		{cmd: &raft.InstallSnapshotRequest{SnapshotVersion: 1, Configuration: members}},
		{cmd: &raft.InstallSnapshotRequest{SnapshotVersion: 1}, refused: true},
		{cmd: &raft.AppendEntriesRequest{Entries: []*raft.Log{{Type: raft.LogConfiguration, Data: members}}}},
		{
			cmd:     &raft.AppendEntriesRequest{Entries: []*raft.Log{{Type: raft.LogConfiguration, Data: members[:9]}}},
			refused: true,
		},
		{cmd: "a message of a later version", refused: true},
	} {
		if err := checkMessage(test.cmd); (err != nil) != test.refused {
			t.Errorf("%T: %v", test.cmd, err)
		}
	}
}
