package readindex

import (
	"encoding/binary"
	"fmt"
)

// Response is the leader's response to a follower that asks for a read index. The leader
// also sends it without a request, as the notice of a commit.
//
//	+------------+-----------------+------------------+
//	| index (8)  | entry's term (8)| leader's term (8)|   big endian
//	+------------+-----------------+------------------+
//
// The entry at Index is committed. Its term is 0 if the leader's log does not have it any more.
type Response struct {
	Index, EntryTerm, Term uint64
}

const responseLen = 24

// Encode returns the bytes of the response.
func (a Response) Encode() []byte {
	b := make([]byte, 0, responseLen)
	b = binary.BigEndian.AppendUint64(b, a.Index)
	b = binary.BigEndian.AppendUint64(b, a.EntryTerm)
	return binary.BigEndian.AppendUint64(b, a.Term)
}

// Decode is the inverse of Response.Encode.
func Decode(b []byte) (Response, error) {
	if len(b) != responseLen {
		return Response{}, fmt.Errorf("a read index of %d bytes, not %d", len(b), responseLen)
	}
	return Response{
		Index:     binary.BigEndian.Uint64(b),
		EntryTerm: binary.BigEndian.Uint64(b[8:]),
		Term:      binary.BigEndian.Uint64(b[16:]),
	}, nil
}
