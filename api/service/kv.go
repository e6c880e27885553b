package service

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/security/acl"
)

// KV has the operations on keys. A key is 1 to keys.MaxKeyLen arbitrary bytes. A write is durable
// on a majority when it returns without an error.
type KV struct {
	s *Service
	// attempts maps each key for which this node proposes an acquisition to a channel that is
	// closed afterwards.
	attempts sync.Map
}

// ErrKeyNotFound means that a key does not exist, or that the view hides it.
var ErrKeyNotFound = mvcc.ErrKeyNotFound

// CheckKey returns an error if a key is empty or too long. subject names the key in the error.
func CheckKey(subject string, key []byte) error {
	if len(key) == 0 {
		return BadRequest("%s is empty", subject)
	}
	return checkPrefix(subject, key)
}

func checkPrefix(subject string, prefix []byte) error {
	if len(prefix) > keys.MaxKeyLen {
		e := BadRequest("%s too long: %d bytes, at most %d", subject, len(prefix), keys.MaxKeyLen)
		e.Numbers = []Number{{Name: "limit", Value: keys.MaxKeyLen}}
		return e
	}
	return nil
}

// Open is Service.Read for some keys. It requires read permission for each, so ErrKeyNotFound from
// the view means that the key does not exist. A blocking read waits for a change of one of the
// keys.
func (k *KV) Open(ctx context.Context, c *Caller, o ReadOptions, names ...[]byte) (v View, err error) {
	var filters []fsm.Filter
	for _, key := range names {
		if err := c.require(OnNamed(acl.Keys, acl.Read).For(key)); err != nil {
			return nil, err
		}
		if o.Wait > 0 {
			filters = append(filters, fsm.Filter{Key: key})
		}
	}
	o.values = len(names)
	if o.values == 1 {
		o, err = k.skipHistory(ctx, c, o, func(v View) (bool, error) { return keyChanged(v, names[0], o.After) })
		if err != nil {
			return nil, err
		}
	}
	v, _, err = k.s.Read(ctx, c, o, filters...)
	return v, err
}

// OpenPrefix is Service.Read for a Walk. It requires the level on at least one key. Unlike List it
// does not refuse a prefix whose keys are all hidden. A blocking read waits for a change below the
// prefix, unless PrefixIndex is above its index already.
func (k *KV) OpenPrefix(ctx context.Context, c *Caller, o ReadOptions, list ListOptions) (View, error) {
	if err := c.require(OnEach(list.level(), acl.Keys)); err != nil {
		return nil, err
	}
	o, err := k.skipHistory(ctx, c, o, func(v View) (bool, error) { return prefixChanged(v, list.Prefix, list.Separator, o.After) })
	if err != nil {
		return nil, err
	}
	v, _, err := k.s.Read(ctx, c, o, fsm.Filter{Prefix: list.Prefix})
	return v, err
}

// optionalKV returns nil for a key that does not exist.
func optionalKV(v View, key []byte) (*record.KV, error) {
	kv, err := v.KV(key)
	if errors.Is(err, ErrKeyNotFound) {
		return nil, nil
	}
	return kv, err
}

// maxCached is how many bytes of values a Lookup keeps in memory. It reads further values twice,
// because many requests at a time could take gigabytes.
const maxCached = 128 << 10

// Lookup is the result of GetMany. It must be closed.
type Lookup struct {
	// Found and Missing have each key once, in the order of the request.
	Found, Missing [][]byte

	view   View
	cached [][]byte // the values of the first keys of Found
	held   int      // the bytes of cached and of the largest other value
}

// GetMany reads keys at one index; it never blocks. The result omits the keys that the caller may
// not read. The error is too_large if the values together exceed 8 MiB.
func (k *KV) GetMany(ctx context.Context, c *Caller, o ReadOptions, names [][]byte) (*Lookup, error) {
	if o.Wait > 0 {
		return nil, BadRequest("a read of several keys cannot wait for a change: omit the index")
	}
	if err := c.require(OnEach(acl.Read, acl.Keys)); err != nil {
		return nil, err
	}
	v, _, err := k.s.Read(ctx, c, o)
	if err != nil {
		return nil, err
	}
	hidden := func(key []byte) bool { return !c.who.AllowsName(acl.Keys, key, acl.Read) }
	l := &Lookup{view: v}
	if err := l.fill(slices.DeleteFunc(slices.Clone(names), hidden)); err != nil {
		l.Close()
		return nil, err
	}
	c.origin.Hold(l.held)
	return l, nil
}

func (l *Lookup) fill(names [][]byte) error {
	seen := make(map[string]bool, len(names))
	size := 0
	for _, key := range names {
		if seen[string(key)] {
			continue
		}
		seen[string(key)] = true
		kv, err := optionalKV(l.view, key)
		if err != nil {
			return err
		}
		if kv == nil {
			l.Missing = append(l.Missing, key)
			continue
		}
		size += len(kv.Value)
		if size > maxPage {
			return TooLarge("the values of these keys together are", maxPage)
		}
		if size <= maxCached {
			l.cached, l.held = append(l.cached, kv.Value), size
		} else {
			l.held = max(l.held, maxCached+len(kv.Value))
		}
		l.Found = append(l.Found, key)
	}
	return nil
}

// Value returns the value of Found[i].
func (l *Lookup) Value(i int) ([]byte, error) {
	if i < len(l.cached) {
		return l.cached[i], nil
	}
	kv, err := l.view.KV(l.Found[i])
	return kv.GetValue(), err
}

// Index returns the index of the state that was read.
func (l *Lookup) Index() uint64 { return l.view.Index() }

// Close releases that state.
func (l *Lookup) Close() { l.view.Close() }
