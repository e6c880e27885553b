package readindex

import (
	"encoding/binary"
	"strings"
)

// Request is a follower's request for a read index. It says enough about the follower to confirm
// the leader; see "A follower confirms its leader" in raftstore/DESIGN.md.
//
//	+----------+--------------+---+---------+
//	| term (8) | directory id | 0 | address |   big endian
//	+----------+--------------+---+---------+
type Request struct {
	// Term is the follower's term at some moment after its reads began.
	Term uint64
	// Directory is the id of the follower's data directory, and Address its Raft address.
	Directory, Address string
}

// Encode returns the bytes of the request.
func (r Request) Encode() []byte {
	b := binary.BigEndian.AppendUint64(nil, r.Term)
	return append(b, r.Directory+"\x00"+r.Address...)
}

// DecodeRequest is the inverse of Request.Encode. Bytes without a term, such as none at all, are
// the zero Request, which confirms no leader.
func DecodeRequest(b []byte) Request {
	if len(b) < 8 {
		return Request{}
	}
	directory, address, _ := strings.Cut(string(b[8:]), "\x00")
	return Request{Term: binary.BigEndian.Uint64(b), Directory: directory, Address: address}
}
