package raftlog

import (
	"encoding/binary"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/neogan74/konsul/internal/security/encryption"
	"github.com/neogan74/konsul/raftstore/datadir"
)

// entrySealer encrypts the commands of log entries before they are written to
// disk. A nil entrySealer leaves them as they are. Index, term, type and the
// stamp stay in plaintext, but are authenticated.
type entrySealer struct{ sealer *encryption.Sealer }

func newEntrySealer(keys *encryption.Directory) *entrySealer {
	if keys == nil {
		return nil
	}
	return &entrySealer{keys.Log()}
}

// sealedEntry is the first byte of an encrypted entry. No command and no data of
// raft itself begins with it.
const sealedEntry = 0xc1

// seal returns copies: raft, the cache and replication keep using the originals.
func (s *entrySealer) seal(logs []*raft.Log) []*raft.Log {
	if s == nil {
		return logs
	}
	copies := make([]raft.Log, len(logs))
	out := make([]*raft.Log, len(logs))
	for i, l := range logs {
		copies[i] = *l
		if len(l.Data) > 0 {
			buf := make([]byte, 1, 1+len(l.Data)+encryption.SealOverhead)
			buf[0] = sealedEntry
			copies[i].Data = s.sealer.Seal(buf, l.Data, position(l))
		}
		out[i] = &copies[i]
	}
	return out
}

// open decrypts the output of seal.
func (s *entrySealer) open(l *raft.Log) error {
	sealed := len(l.Data) > 0 && l.Data[0] == sealedEntry
	switch {
	case s == nil && !sealed, len(l.Data) == 0:
		return nil
	case s == nil:
		return fmt.Errorf("%w: log entry %d is encrypted, but %s is missing: put it back",
			datadir.ErrDamaged, l.Index, encryption.File)
	case !sealed:
		return fmt.Errorf("%w: log entry %d is not encrypted", datadir.ErrDamaged, l.Index)
	}
	data, err := s.sealer.Open(nil, l.Data[1:], position(l))
	if err != nil {
		return fmt.Errorf("%w: log entry %d: %w", datadir.ErrDamaged, l.Index, err)
	}
	l.Data = data
	return nil
}

// position is the additional data of an encrypted entry: it binds the entry to its position in the
// log.
func position(l *raft.Log) []byte {
	b := make([]byte, 0, 32)
	b = binary.BigEndian.AppendUint64(b, l.Index)
	b = binary.BigEndian.AppendUint64(b, l.Term)
	b = append(b, byte(l.Type))
	return append(b, l.Extensions...)
}
