package mvcc

import (
	"bytes"
	"errors"
	"io"

	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/snapshot"
)

// WriteContinued copies a complete state to w as a snapshot at a later index, which the
// state records as its last reset. The history of an engine that loads it begins at that index.
// It returns the footer that it has written.
func WriteContinued(w io.Writer, from snapshot.Source, index uint64) (snapshot.Footer, error) {
	return snapshot.Copy(w, &continued{from: from, index: index})
}

// continued is a state with another index, and with the record of a reset at that index.
type continued struct {
	from  snapshot.Source
	index uint64
	reset bool // the record of the reset was returned

	// pending: next and err are a result of from that follows the record of the reset.
	pending bool
	next    snapshot.Record
	err     error
}

// Header implements snapshot.Source.
func (c *continued) Header() snapshot.Header {
	h := c.from.Header()
	h.Index = c.index
	return h
}

// Next implements snapshot.Source.
func (c *continued) Next() (snapshot.Record, error) {
	if c.pending {
		c.pending = false
		return c.next, c.err
	}
	r, err := c.from.Next()
	reached := errors.Is(err, io.EOF) || (err == nil && bytes.Compare(r.Key, keys.ResetKey()) >= 0)
	if c.reset || !reached {
		return r, err
	}
	c.reset = true
	var last record.Reset
	if err != nil || !bytes.Equal(r.Key, keys.ResetKey()) {
		c.pending = true
		c.next = r
		c.err = err
	} else if err := keys.DecodeAt(r.Key, r.Value, &last); err != nil {
		return r, err
	}
	value, err := keys.EncodeRecord(&record.Reset{Index: c.index, Entry: c.index, LocksDelayedUntil: last.LocksDelayedUntil})
	return snapshot.Record{Key: keys.ResetKey(), Version: c.index, Value: value}, err
}
