package raftlog

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"

	"github.com/hashicorp/raft"

	"github.com/neogan74/konsul/raftstore/datadir"
)

// Raft-wal verifies only the last batch it wrote, and only when it starts. So each
// entry on disk carries a checksum over all of it, in the last four bytes of its
// extensions. An entry that is read back is either the one that was written at that
// index, or ErrDamaged.

const entrySumLen = 4

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// entryHead is space for the fixed fields of an entry. It escapes to the heap, so the entries of a
// batch share one.
type entryHead [32]byte

func (head *entryHead) sum(l *raft.Log, extensions []byte) uint32 {
	binary.BigEndian.PutUint64(head[:], l.Index)
	binary.BigEndian.PutUint64(head[8:], l.Term)
	binary.BigEndian.PutUint64(head[16:], uint64(len(l.Data)))
	head[24] = byte(l.Type)
	sum := crc32.Update(0, castagnoli, head[:])
	sum = crc32.Update(sum, castagnoli, l.Data)
	return crc32.Update(sum, castagnoli, extensions)
}

// withSums returns copies: raft, the cache and replication keep using the originals.
func withSums(logs []*raft.Log) []*raft.Log {
	copies, out := make([]raft.Log, len(logs)), make([]*raft.Log, len(logs))
	var head entryHead
	var extensions []byte // of all entries
	for i, l := range logs {
		start := len(extensions)
		extensions = binary.BigEndian.AppendUint32(append(extensions, l.Extensions...), head.sum(l, l.Extensions))
		copies[i] = *l
		copies[i].Extensions = extensions[start:]
		out[i] = &copies[i]
	}
	return out
}

// checkSum verifies the checksum of the entry read for index, and removes it.
func checkSum(l *raft.Log, index uint64) error {
	at := len(l.Extensions) - entrySumLen
	if at < 0 || binary.BigEndian.Uint32(l.Extensions[at:]) != new(entryHead).sum(l, l.Extensions[:at]) {
		return fmt.Errorf("%w: log entry %d does not match its checksum", datadir.ErrDamaged, index)
	}
	if l.Index != index {
		return fmt.Errorf("%w: the position of log entry %d holds entry %d", datadir.ErrDamaged, index, l.Index)
	}
	l.Extensions = l.Extensions[:at:at]
	if at == 0 {
		l.Extensions = nil
	}
	return nil
}
