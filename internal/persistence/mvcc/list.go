package mvcc

import (
	"bytes"
	"errors"

	"github.com/neogan74/konsul/internal/persistence/history"
	"github.com/neogan74/konsul/internal/persistence/keys"
)

// UseListCache lets the view's later scans of users' keys read and fill the cache of lists. It is
// for ranges that clients read again and again. Whatever must see the disk does not call it.
func (v *View) UseListCache() {
	if v.engine != nil && v.list == 0 {
		v.list = v.engine.cache.runs.beginList()
	}
}

// errSpanEnds ends a scan of Badger that has reached the end of its span.
var errSpanEnds = errors.New("the span ends")

// cachedScan is a scan of users' keys that reads Badger only where the cache of lists cannot serve.
type cachedScan struct {
	listing
	view   *View
	cache  *runCache
	prefix []byte
	values bool
	fn     history.ScanFunc
	// empty has no keys. A scan of Badger ends only at an existing key, so without this each run in
	// a deleted range would step over the tombstones of all later ones.
	empty span
}

func (v *View) scanCached(prefix, start []byte, values bool, fn history.ScanFunc) (err error) {
	s := cachedScan{
		listing: listing{v.list, v.index, names},
		view:    v, cache: &v.engine.cache.runs, prefix: prefix, values: values, fn: fn,
	}
	if values {
		s.needs = records
	}
	if bytes.Compare(start, prefix) < 0 {
		start = prefix
	}
	rest := span{bytes.Clone(start), keys.PrefixEnd(prefix)}
	var buffer [64]cacheEntry
	filled := false // a fill can fail, and must not be repeated forever
	for err == nil && bytes.Compare(rest.from, rest.to) < 0 {
		if v.db.closed.Load() {
			return ErrClosed
		}
		if err := v.engine.Damage(); err != nil {
			return err
		}
		source, to, entries := s.cache.read(s.listing, rest, buffer[:])
		part := span{rest.from, to}
		switch {
		case source == fromRun:
			err = s.visit(entries)
		case source == fillFirst && !filled:
			filled, err = true, s.fill(part)
			continue
		case source == fromDiskOnce:
			err = s.scanAndRegister(part)
		default:
			err = s.scanDisk(part, fn)
		}
		rest.from, filled = to, false
	}
	return err
}

// visit passes on the keys of entries that exist at the view's index.
func (s *cachedScan) visit(entries []cacheEntry) error {
	for _, e := range entries {
		key, state := e.decode()
		if state.since > s.index || (s.values && state.omitted > 0) {
			read := s.view.disk.Head
			if s.values {
				read = s.view.disk.Get
			}
			stored, found, err := read(key)
			if err != nil {
				return err
			}
			state = cached{content: content{value: stored.Value}, found: found, since: stored.Version}
		}
		if !state.found {
			continue
		}
		if !s.values {
			state.value = nil
		}
		if err := s.fn(key, state.value, state.since); err != nil {
			return err
		}
	}
	return nil
}

func (s *cachedScan) scanDisk(part span, fn history.ScanFunc) error {
	if s.empty.contains(part) {
		return nil
	}
	s.view.diskScans++
	err := s.view.disk.Scan(s.prefix, part.from, s.values, func(key, value []byte, version uint64) error {
		if bytes.Compare(key, part.to) >= 0 {
			s.empty = span{part.to, bytes.Clone(key)}
			return errSpanEnds
		}
		return fn(key, value, version)
	})
	switch {
	case err == nil:
		s.empty = span{part.to, keys.PrefixEnd(s.prefix)}
	case errors.Is(err, errSpanEnds):
		return nil
	}
	return err
}

// scanAndRegister registers what it has read of part. That excludes the key at which fn stops,
// unless it is the first: the next page of a walk begins before it, and must not look like a list
// that is repeated.
func (s *cachedScan) scanAndRegister(part span) error {
	var last []byte
	err := s.scanDisk(part, func(key, value []byte, version uint64) error {
		err := s.fn(key, value, version)
		if err == nil || last == nil {
			last = append(last[:0], key...)
		}
		return err
	})
	switch {
	case err == nil:
		s.cache.register(s.listing, part)
	case errors.Is(err, ErrStop):
		s.cache.register(s.listing, span{part.from, append(last, 0)})
	}
	return err
}

// fill reads the first keys of part from Badger, and offers them to the cache.
func (s *cachedScan) fill(part span) error {
	var entries []cacheEntry
	size := 0
	err := s.scanDisk(part, func(key, value []byte, version uint64) error {
		state := cached{content: content{value: value}.withoutLargeValue(key), found: true, since: version}
		entries = append(entries, newCacheEntry(key, state))
		size += len(key) + len(value) + cacheOverhead
		if len(entries) < s.cache.keys && size < s.cache.maxBytes/fillShare {
			return nil
		}
		part.to = append(bytes.Clone(key), 0)
		return errSpanEnds
	})
	if err == nil {
		s.cache.fill(s.listing, part, entries)
	}
	return err
}
