package command

import (
	"encoding/binary"
	"fmt"
)

// Stamp has the two times that the leader gives to an entry.
type Stamp struct {
	// Cluster is the cluster time, in nanoseconds since the cluster began. TTLs count in it.
	Cluster int64
	// Wall is the time on the leader's wall clock, in microseconds since 1970; 0 = unknown. It is
	// only a timestamp for the entry's changes: it may go back, and no result depends on it.
	Wall int64
}

// The stamp is in raft.Log.Extensions, which is stored and sent with the entry:
//
//	+-------------+-----------------+--------------+
//	| version (1) | Cluster, BE (8) | Wall, BE (8) |
//	+-------------+-----------------+--------------+
const (
	stampVersion = 1
	stampLen     = 17
)

// Encode returns the extensions of an entry with this stamp.
func (s Stamp) Encode() []byte {
	b := append(make([]byte, 0, stampLen), stampVersion)
	b = binary.BigEndian.AppendUint64(b, uint64(s.Cluster))
	return binary.BigEndian.AppendUint64(b, uint64(s.Wall))
}

// DecodeStamp is the inverse of Stamp.Encode. Without extensions the stamp is zero.
// An unknown version is ErrUndecodable: a replica that ignored the stamp would
// have another time than the others.
func DecodeStamp(extensions []byte) (Stamp, error) {
	if len(extensions) == 0 {
		return Stamp{}, nil
	}
	if len(extensions) != stampLen || extensions[0] != stampVersion {
		return Stamp{}, fmt.Errorf("%w: stamp of %d bytes, version %d", ErrUndecodable, len(extensions), extensions[0])
	}
	s := Stamp{
		Cluster: int64(binary.BigEndian.Uint64(extensions[1:])),
		Wall:    int64(binary.BigEndian.Uint64(extensions[9:])),
	}
	if s.Cluster < 0 {
		return Stamp{}, fmt.Errorf("%w: stamp before the cluster began", ErrUndecodable)
	}
	return s, nil
}
