package mvcc

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"

	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/snapshot"
)

// restored returns the records of a state that is made from a backup, in order of key.
type restored struct {
	from   snapshot.Source
	header snapshot.Header
	now    int64
	swept  int64 // the upper limit of Time.Swept: just before the earliest deadline in own
	own    []snapshot.Record
	acl    bool // policies and tokens are among own
	timed  bool // time is among own

	next snapshot.Record // of from
	have bool
	end  error
}

// NewRestored returns the state that from, a complete backup, becomes as of h.Index. The records of
// the backup's cluster (keys.OfCluster) are replaced by own, and so are policies and tokens
// (keys.OfACL) if ownACL is set. Cluster time is at least now. The time up to which the index of
// deadlines is empty comes from the backup, as the deadlines do, but is before the deadlines in
// own. A record of own replaces the backup's record with the same key.
func NewRestored(from snapshot.Source, h snapshot.Header, own []snapshot.Record, ownACL bool, now int64) snapshot.Source {
	slices.SortFunc(own, compareRecords)
	s := &restored{from: from, header: h, now: now, own: own, acl: ownACL, swept: math.MaxInt64}
	for _, r := range own {
		if at, _, ok := keys.DueAt(r.Key); ok {
			s.swept = at - 1
			break // the deadlines are in order
		}
	}
	return s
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
	// The time record goes to its position in key order, whether the backup has one or not.
	if !s.timed && (!s.have || bytes.Compare(s.next.Key, keys.TimeKey()) >= 0) {
		if err := s.mergeTime(); err != nil {
			return snapshot.Record{}, err
		}
	}
	if len(s.own) > 0 && (!s.have || bytes.Compare(s.own[0].Key, s.next.Key) <= 0) {
		r := s.own[0]
		s.have = s.have && !bytes.Equal(r.Key, s.next.Key)
		s.own = s.own[1:]
		return r, nil
	}
	if s.have {
		s.have = false
		return s.next, nil
	}
	return snapshot.Record{}, io.EOF
}

// mergeTime adds the time to own, in place of the backup's. Now is the later of the two.
func (s *restored) mergeTime() error {
	s.timed = true
	var t record.Time
	if s.have && bytes.Equal(s.next.Key, keys.TimeKey()) {
		if err := keys.DecodeRecord(s.next.Value, &t); err != nil {
			return fmt.Errorf("reading the backup's time: %w", err)
		}
		s.have = false
	}
	if t.Now == 0 && s.now == 0 {
		return nil
	}
	t.Now, t.Swept = max(t.Now, s.now), min(t.Swept, s.swept)
	value, err := keys.EncodeRecord(&t)
	if err != nil {
		return err
	}
	r := snapshot.Record{Key: keys.TimeKey(), Version: s.header.Index, Value: value}
	i, _ := slices.BinarySearchFunc(s.own, r, compareRecords)
	s.own = slices.Insert(s.own, i, r)
	return nil
}
