package mvcc

import (
	"bytes"
	"slices"

	"github.com/dgraph-io/badger/v4"

	"github.com/neogan74/konsul/internal/persistence/keys"
)

// A range becomes a span if its scan takes at least minSpanSteps steps over old versions for each
// key, on average. Cheaper scans leave the cache to other records.
const minSpanSteps = 4

// scanFunc gets a record. The slices are valid during the call.
type scanFunc func(key, value []byte, version uint64) error

// scanner is one scan of a view. It reads spans through the cache and the rest from Badger, where
// it also finds new spans.
type scanner struct {
	view   *View
	prefix []byte
	end    []byte // of the prefix; nil if there is none
	values bool
	fn     scanFunc

	it    *cursor // nil until Badger is needed
	found span    // the keys of the current call of readStored
	names []byte  // the memory of these keys
	large bool    // found has a key with a blob
}

func (v *View) scan(prefix, start []byte, values bool, fn scanFunc) (err error) {
	if v.engine == nil {
		return ErrClosed
	}
	defer v.db.metrics.time(opScan)(&err)
	s := scanner{view: v, prefix: prefix, end: keys.PrefixEnd(prefix), values: values, fn: fn}
	defer s.close()
	if bytes.Compare(start, prefix) < 0 {
		start = prefix
	}
	for {
		start, err = s.read(start)
		if err != nil || start == nil || !isBefore(start, s.end) {
			return endScan(err)
		}
		if v.db.closed.Load() {
			return ErrClosed
		}
	}
}

// isBefore reports whether key is below end. A nil end is above all keys.
func isBefore(key, end []byte) bool { return end == nil || bytes.Compare(key, end) < 0 }

func (s *scanner) close() {
	if s.it != nil {
		s.it.Close()
	}
}

// read reads up to spanKeys keys, and returns where the scan continues.
func (s *scanner) read(from []byte) (next []byte, err error) {
	known := s.view.engine.spans.next(from)
	switch {
	case known == nil || known.since > s.view.index || !isBefore(known.from, s.end):
		return s.readStored(from, s.end)
	case bytes.Compare(from, known.from) < 0:
		return s.readStored(from, known.from)
	}
	return s.readSpan(from, known)
}

// readSpan reads the keys of a span through the cache, beginning at from.
func (s *scanner) readSpan(from []byte, known *span) (next []byte, err error) {
	first, _ := slices.BinarySearchFunc(known.keys, from, bytes.Compare)
	for _, key := range known.keys[first:] {
		if !isBefore(key, s.end) {
			break
		}
		state, record, err := s.view.read(key)
		if err != nil {
			return nil, err
		}
		if !state.found || len(record) > maxInline {
			s.view.engine.spans.drop(known) // a cursor is better at deleted keys and large records
			return s.readStored(key, s.end)
		}
		if err := s.fn(key, record, state.since); err != nil {
			return nil, err
		}
	}
	return known.to, s.view.engine.damageErr()
}

// readStored reads up to spanKeys keys in from..to from Badger.
func (s *scanner) readStored(from, to []byte) (next []byte, err error) {
	s.seek(from)
	s.names = append(s.names[:0], from...) // fn may reuse the memory of from
	s.found = span{from: s.names, keys: s.found.keys[:0]}
	s.large = false
	s.it.live.effort = 0
	for ; s.it.Valid() && isBefore(s.it.Item().Key(), to); s.it.Next() {
		item := s.it.Item()
		if len(s.found.keys) == spanKeys {
			to = item.KeyCopy(nil)
			break
		}
		s.collect(item)
		if err := s.visit(item); err != nil {
			s.noteSpan(append(item.KeyCopy(nil), 0))
			return nil, err
		}
	}
	if err := s.it.Err(); err != nil {
		return nil, err
	}
	s.noteSpan(to)
	return to, nil
}

// seek moves the cursor forward to the first key that is not below from.
func (s *scanner) seek(from []byte) {
	switch {
	case s.it == nil:
		prefetch := s.view.db.opts.Badger.PrefetchSize
		s.it = s.view.engine.iterate(s.view.disk(), badger.IteratorOptions{
			Prefix: s.prefix, PrefetchValues: s.values && prefetch > 0, PrefetchSize: prefetch,
		})
		s.it.Seek(from)
	case s.it.Valid() && bytes.Compare(s.it.Item().Key(), from) < 0:
		s.it.Seek(from)
	}
}

func (s *scanner) visit(item *badger.Item) error {
	if !s.values {
		return s.fn(item.Key(), nil, item.Version())
	}
	return s.view.engine.withRecord(item, func(record []byte) error { return s.fn(item.Key(), record, item.Version()) })
}

// collect adds an item to found.
func (s *scanner) collect(item *badger.Item) {
	at := len(s.names)
	s.names = append(s.names, item.Key()...)
	s.found.keys = append(s.found.keys, s.names[at:])
	s.found.bytes += int(item.EstimatedSize()) + cacheOverhead
	s.large = s.large || isStub(item)
}

// noteSpan adds found as a span that ends before to, if it was expensive to read.
func (s *scanner) noteSpan(to []byte) {
	eng := s.view.engine
	expensive := len(s.found.keys) > 0 && s.it.live.effort >= minSpanSteps*len(s.found.keys)
	behind := s.view.index < eng.versionAtOpen // the engine has keys that no commit has reported
	if !expensive || s.large || behind || !bytes.HasPrefix(s.prefix, []byte(keys.KVPrefix)) {
		return
	}
	added := &span{from: bytes.Clone(s.found.from), to: to, since: s.view.index, bytes: s.found.bytes}
	for _, key := range s.found.keys {
		added.keys = append(added.keys, slices.Clip(bytes.Clone(key)))
	}
	eng.spans.add(added, &eng.gaps)
}
