package mvcc

import (
	"bytes"
	"errors"
	"io"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/snapshot"
)

// Continued returns a complete state at a later index, which the state records as its last reset.
// The history of an engine that loads it begins at that index.
func Continued(from snapshot.Source, index uint64) snapshot.Source {
	reset := new(record.Reset)
	edit := func() {
		*reset = record.Reset{Index: index, Entry: index, LocksDelayedUntil: reset.LocksDelayedUntil}
	}
	return &edited{from: from, index: index, key: keys.ResetKey(), record: reset, edit: edit}
}

// edited is a complete state at another index, at which one record is changed or added.
type edited struct {
	from  snapshot.Source
	index uint64
	key   []byte
	// record receives the value that from has under key, if any. Then edit changes it.
	record proto.Message
	edit   func()
	done   bool // the edited record was returned

	// pending: next and err are a result of from that follows the edited record.
	pending bool
	next    snapshot.Record
	err     error
}

// Header implements snapshot.Source.
func (e *edited) Header() snapshot.Header {
	h := e.from.Header()
	h.Index = e.index
	return h
}

// Next implements snapshot.Source.
func (e *edited) Next() (snapshot.Record, error) {
	if e.pending {
		e.pending = false
		return e.next, e.err
	}
	r, err := e.from.Next()
	reached := errors.Is(err, io.EOF) || (err == nil && bytes.Compare(r.Key, e.key) >= 0)
	if e.done || !reached {
		return r, err
	}
	e.done = true
	if err != nil || !bytes.Equal(r.Key, e.key) {
		e.pending = true
		e.next = r
		e.err = err
	} else if err := keys.DecodeAt(r.Key, r.Value, e.record); err != nil {
		return r, err
	}
	e.edit()
	value, err := keys.EncodeRecord(e.record)
	return snapshot.Record{Key: e.key, Version: e.index, Value: value}, err
}
