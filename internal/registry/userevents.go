package registry

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"slices"
	"sync"

	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// Recipient returns the number that stands for an agent in a user event. agent is the UUID of a
// host, or the id of a member or of the shared node.
func Recipient(agent string) uint64 {
	hash := sha256.Sum256([]byte(keys.Fold(agent)))
	return binary.BigEndian.Uint64(hash[:])
}

// EventCache has the decoded user events of one state. A new event wakes the watchers on all hosts,
// and without the cache each of them would read megabytes of recipients. The zero value is empty.
// It is safe for concurrent use.
type EventCache struct {
	mu sync.Mutex
	// version is the result of versionOfUserEvents for that state.
	version uint64
	// events begin with the oldest.
	events []*record.UserEvent
}

// UserEvents returns the newest user events for an agent (see Recipient), the oldest first. The
// caller must not change the records, because they belong to the cache.
func (v View) UserEvents(cache *EventCache, agent string) ([]*record.UserEvent, error) {
	all, err := cache.load(v)
	recipient := Recipient(agent)
	return slices.DeleteFunc(slices.Clone(all), func(e *record.UserEvent) bool {
		forAll := e.NodeFilter == "" && e.ServiceFilter == ""
		_, selected := slices.BinarySearch(e.Recipients, recipient)
		return !forAll && !selected
	}), err
}

// load returns all events of a view.
func (c *EventCache) load(v View) ([]*record.UserEvent, error) {
	version, err := v.versionOfUserEvents()
	if err != nil {
		return nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if version != c.version {
		events, err := v.allUserEvents()
		if err != nil {
			return nil, err
		}
		c.version = version
		c.events = events
	}
	return c.events, nil
}

// versionOfUserEvents returns the index of the last event or restore; 0 if there was none.
func (v View) versionOfUserEvents() (uint64, error) {
	reset, err := v.LastReset()
	if err != nil {
		return 0, err
	}
	version := reset.Index
	// Every event also writes the first key, which has the order of the slots.
	err = v.ScanVersions(keys.NewestUserEvent(), nil, func(_ []byte, written uint64) error {
		version = max(version, written)
		return mvcc.ErrStop
	})
	return version, err
}

func (v View) allUserEvents() (all []*record.UserEvent, err error) {
	err = v.Scan([]byte(keys.UserEventPrefix), keys.UserEventKey(0), func(stored, value []byte) error {
		e := new(record.UserEvent)
		all = append(all, e)
		return keys.DecodeAt(stored, value, e)
	})
	slices.SortFunc(all, func(a, b *record.UserEvent) int { return cmp.Compare(a.Seq, b.Seq) })
	return all, err
}
