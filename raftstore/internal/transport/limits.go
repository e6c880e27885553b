package transport

import (
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/neogan74/konsul/fsm/command"
)

const (
	// mostEntries is the upper limit of raft.Config.MaxAppendEntries on any node.
	mostEntries = 1024
	// smallMessage bounds a message that has only a few fields and addresses.
	smallMessage = 16 << 10
	// maxMembership bounds a configuration of Raft, which a snapshot's header has in it.
	maxMembership = 1 << 20
	// entryHead is the size of an entry without its data, which may be encrypted.
	entryHead = 1 << 10
)

// maxBytes bounds one of Raft's messages in memory, without the stream that follows it. It is 0 for
// an unknown message, which is refused.
func maxBytes(cmd any) int {
	switch cmd.(type) {
	case *raft.AppendEntriesRequest:
		return mostEntries * (command.MaxEntryBytes + entryHead)
	case *raft.InstallSnapshotRequest:
		return maxMembership
	case *raft.RequestVoteRequest, *raft.RequestPreVoteRequest, *raft.TimeoutNowRequest:
		return smallMessage
	}
	return 0
}

// checkMessage refuses a message over its limit, and one that would make Raft panic.
func checkMessage(cmd any) error {
	limit := maxBytes(cmd)
	if limit == 0 {
		return fmt.Errorf("refused: %T has no limit", cmd)
	}
	if size := messageSize(cmd); size > limit {
		return fmt.Errorf("refused: %T of %d bytes, at most %d", cmd, size, limit)
	}
	return checkConfigurations(cmd)
}

// checkConfigurations decodes the configurations in a message. Raft panics on one that it cannot
// decode, and does so again at every start if the entry is in its log.
func checkConfigurations(cmd any) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("refused: %T: %v", cmd, p)
		}
	}()
	switch m := cmd.(type) {
	case *raft.AppendEntriesRequest:
		for _, l := range m.Entries {
			if l.Type == raft.LogConfiguration {
				raft.DecodeConfiguration(l.Data)
			}
		}
	case *raft.InstallSnapshotRequest:
		if m.SnapshotVersion > 0 {
			raft.DecodeConfiguration(m.Configuration)
		}
	}
	return nil
}

func messageSize(cmd any) (size int) {
	switch m := cmd.(type) {
	case *raft.AppendEntriesRequest:
		for _, l := range m.Entries {
			size += len(l.Data) + len(l.Extensions)
		}
	case *raft.InstallSnapshotRequest:
		size = len(m.Configuration) + len(m.Peers)
	}
	if h, ok := cmd.(raft.WithRPCHeader); ok {
		size += len(h.GetRPCHeader().ID) + len(h.GetRPCHeader().Addr)
	}
	return size
}
