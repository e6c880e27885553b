package raftlog

import "github.com/hashicorp/raft"

// Fingerprint distinguishes entries with the same index. It is equal on all nodes that have the
// entry, whatever their encryption keys.
type Fingerprint struct {
	Term uint64
	// Sum is the checksum of a command with its time stamp; 0 = unknown, or not a command.
	Sum uint32
}

// FingerprintOf returns the fingerprint of a complete entry.
func FingerprintOf(l *raft.Log) Fingerprint {
	if l.Type != raft.LogCommand {
		return Fingerprint{Term: l.Term}
	}
	return Fingerprint{Term: l.Term, Sum: new(entryHead).sum(l, l.Extensions)}
}

// Fingerprint returns the fingerprint of the entry at index; zero if it is missing or unreadable.
func (s *Log) Fingerprint(index uint64) Fingerprint {
	if index == 0 {
		return Fingerprint{}
	}
	var l raft.Log
	if s.Cache.get(index, &l) {
		return FingerprintOf(&l)
	}
	if err := s.Stored(index, &l); err != nil {
		return Fingerprint{}
	}
	return FingerprintOf(&l)
}
