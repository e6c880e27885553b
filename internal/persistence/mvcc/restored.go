package mvcc

import (
	"bytes"
	"errors"
	"io"
	"slices"

	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/snapshot"
)

// restored returns the records of a state that is made from a backup, in order of key.
type restored struct {
	from   snapshot.Source
	header snapshot.Header
	own    []snapshot.Record
	acl    bool // policies and tokens are among own

	next snapshot.Record // of from
	have bool
	end  error
}

// NewRestored returns the state that from, a complete backup, becomes as of h.Index. The records of
// the backup's cluster (keys.OfCluster) are replaced by own, and so are policies and tokens
// (keys.OfACL) if ownACL is set. A record of own replaces the backup's record with the same key.
func NewRestored(from snapshot.Source, h snapshot.Header, own []snapshot.Record, ownACL bool) snapshot.Source {
	slices.SortFunc(own, compareRecords)
	return &restored{from: from, header: h, own: own, acl: ownACL}
}

func compareRecords(a, b snapshot.Record) int { return bytes.Compare(a.Key, b.Key) }

// Header implements snapshot.Source.
func (s *restored) Header() snapshot.Header { return s.header }

// Next implements snapshot.Source.
func (s *restored) Next() (snapshot.Record, error) {
	for !s.have && s.end == nil {
		s.next, s.end = s.from.Next()
		switch {
		case s.end != nil:
		case keys.OfCluster(s.next.Key), s.acl && keys.OfACL(s.next.Key):
		default:
			s.have = true
		}
	}
	if s.end != nil && !errors.Is(s.end, io.EOF) {
		return snapshot.Record{}, s.end
	}
	if len(s.own) > 0 && (!s.have || bytes.Compare(s.own[0].Key, s.next.Key) <= 0) {
		r := s.own[0]
		if s.have && bytes.Equal(r.Key, s.next.Key) {
			s.have = false // r replaces the backup's record
		}
		s.own = s.own[1:]
		return r, nil
	}
	if s.have {
		s.have = false
		return s.next, nil
	}
	return snapshot.Record{}, io.EOF
}
