package fsm

import (
	"errors"
	"io"

	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/snapshot"
)

// A restore keeps a lock delay for each key until the keys take maxDelayBytes, which is about
// 100,000 keys. A key counts with its length plus delayOverhead. Both are constants of the format.
const (
	maxDelayBytes = 16 << 20
	delayOverhead = 128
)

// lockDelays are the lock delays that a restore carries into the new state.
type lockDelays struct {
	view  *mvcc.View // the state before the restore
	now   int64      // the cluster time of the restore
	byKey map[string]*lockDelay
	bytes int
	// others is the longest delay of the keys beyond maxDelayBytes. It applies to all keys.
	others lockDelay
}

// lockDelay is the delay of one key, in nanoseconds.
type lockDelay struct {
	running int64 // the rest of a delay that began before the restore
	lost    int64 // the lock delay of a holder that loses the key
	// deadline and indexed are those of the key's delay in the backup; 0 = it has none.
	deadline, indexed int64
	// prefix is only set in the shared delay, which has the empty key. See startPrefixDelay.
	prefix []byte
}

// lockDelays returns the delays for a restore at the cluster time now. It reads the backup only if
// a key has a delay.
func (c *restoreCommit) lockDelays(now int64) (*lockDelays, error) {
	d := &lockDelays{view: c.view, now: now, byKey: map[string]*lockDelay{}}
	d.others.running = c.prepared.times.locksDelayedUntil - c.prepared.times.now
	if err := errors.Join(d.addRunning(), d.addHeld()); err != nil {
		return nil, err
	}
	if len(d.byKey) == 0 {
		return d, nil
	}
	backup, err := c.backup(now)
	if err != nil {
		return nil, err
	}
	for {
		r, err := backup.Next()
		if errors.Is(err, io.EOF) {
			return d, nil
		}
		if err != nil {
			return nil, err
		}
		if err := d.compare(r); err != nil {
			return nil, err
		}
	}
}

// add raises the delays of a key.
func (d *lockDelays) add(key []byte, running, lost int64) {
	if max(running, lost) <= 0 {
		return
	}
	delay := d.byKey[string(key)]
	if delay == nil {
		delay = &d.others
		if d.bytes < maxDelayBytes {
			delay = new(lockDelay)
			d.byKey[string(key)] = delay
			d.bytes += len(key) + delayOverhead
		}
	}
	delay.running, delay.lost = max(delay.running, running), max(delay.lost, lost)
}

// addRunning adds the delays that have begun.
func (d *lockDelays) addRunning() error {
	last, err := d.view.LastReset()
	if err != nil {
		return err
	}
	d.others.running = max(d.others.running, last.LocksDelayedUntil-d.now)
	prefix := keys.DelayKey(nil)
	return d.view.Scan(prefix, nil, func(stored, value []byte) error {
		var l record.Lease
		if err := keys.DecodeAt(stored, value, &l); err != nil {
			return err
		}
		key := stored[len(prefix):]
		d.add(key, l.Deadline-d.now, 0)
		if delay := d.byKey[string(key)]; delay != nil {
			delay.prefix = l.Prefix
		}
		return nil
	})
}

// addHeld adds every held key with the lock delay of its session.
func (d *lockDelays) addHeld() error {
	return d.view.Scan([]byte(keys.SessionPrefix), nil, func(stored, value []byte) error {
		var ses record.Session
		if err := keys.DecodeAt(stored, value, &ses); err != nil || ses.Held == 0 {
			return err
		}
		prefix := keys.HeldKeys(ses.Id)
		return d.view.ScanKeys(prefix, nil, func(held []byte) error {
			d.add(held[len(prefix):], 0, ses.LockDelay)
			return nil
		})
	})
}

// compare adjusts the delays to one record of the backup.
func (d *lockDelays) compare(r snapshot.Record) (err error) {
	kind, key := keys.KindOf(r.Key)
	switch delay := d.byKey[string(key)]; {
	case kind == keys.KindDelay && delay != nil:
		var l record.Lease
		err = keys.DecodeAt(r.Key, r.Value, &l)
		delay.deadline, delay.indexed = l.Deadline, l.Indexed
		delay.prefix = keys.CommonPrefix(delay.prefix, l.Prefix)
	case kind == keys.KindKV && delay != nil:
		var same bool
		same, err = d.sameLock(r)
		if same {
			delay.lost = 0
		}
	}
	return err
}

// sameLock reports whether a key of the backup has the present lock. The key must not expire sooner
// than it does now, because in format 6 the expiry of a key ends its lock without a delay.
func (d *lockDelays) sameLock(r snapshot.Record) (bool, error) {
	value, found, err := d.view.Get(r.Key)
	if err != nil || !found {
		return false, err
	}
	present, err := keys.DecodeKV(value)
	if err != nil {
		return false, err
	}
	saved, err := keys.DecodeKV(r.Value)
	if err != nil {
		return false, err
	}
	expiresSooner := saved.Deadline != 0 && (present.Deadline == 0 || saved.Deadline < present.Deadline)
	return saved.Session == present.Session && saved.LockIndex == present.LockIndex && !expiresSooner, nil
}

// allUntil returns the cluster time until which no key can be acquired, or 0.
func (d *lockDelays) allUntil() int64 { return d.others.until(d.now) }

// until returns the end of the delay for a restore at now, or 0 if the restore adds no delay.
func (l *lockDelay) until(now int64) int64 {
	if rest := max(l.running, l.lost); rest > 0 {
		return max(now+rest, l.deadline)
	}
	return 0
}

// records returns the markers of the delays and their entries in the index of deadlines, unsorted.
func (d *lockDelays) records(version uint64) ([]snapshot.Record, error) {
	var out []snapshot.Record
	for key, delay := range d.byKey {
		marker := keys.DelayKey([]byte(key))
		l := &record.Lease{Deadline: delay.until(d.now), Indexed: delay.indexed, Prefix: delay.prefix}
		if l.Deadline == 0 {
			continue
		}
		if l.Indexed == 0 { // otherwise the backup has the entry, and a tick moves it
			l.Indexed = l.Deadline
			out = append(out, snapshot.Record{
				Key:     keys.DueKey(l.Indexed, marker),
				Version: version,
				Value:   keys.EmptyRecord(),
			})
		}
		value, err := keys.EncodeRecord(l)
		if err != nil {
			return nil, err
		}
		out = append(out, snapshot.Record{Key: marker, Version: version, Value: value})
	}
	return out, nil
}
