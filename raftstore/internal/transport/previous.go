package transport

import (
	"bytes"
	"encoding/binary"

	"github.com/hashicorp/raft"

	"github.com/neogan74/konsul/raftstore/internal/raftlog"
)

// sumPrefix precedes the checksum of the previous entry in the deprecated field Leader of a
// message. Raft sets that field to an address, and ignores it if the header has one.
const sumPrefix = "\x00"

// withPrevious returns a copy of m with the checksum of its previous entry, if the log has that
// entry.
func withPrevious(m *raft.AppendEntriesRequest, log *raftlog.Log) *raft.AppendEntriesRequest {
	out := *m
	if previous := log.Fingerprint(m.PrevLogEntry); previous.Term == m.PrevLogTerm {
		sum := binary.BigEndian.AppendUint32([]byte(sumPrefix), previous.Sum)
		out.Leader = sum //nolint:staticcheck // see sumPrefix
	}
	return &out
}

// Previous returns the fingerprint of the sender's entry at m.PrevLogEntry.
func Previous(m *raft.AppendEntriesRequest) raftlog.Fingerprint {
	previous := raftlog.Fingerprint{Term: m.PrevLogTerm}
	sum, ok := bytes.CutPrefix(m.Leader, []byte(sumPrefix)) //nolint:staticcheck // see sumPrefix
	if ok && len(sum) == 4 {
		previous.Sum = binary.BigEndian.Uint32(sum)
	}
	return previous
}
