package mvcc

import (
	"bytes"
	"fmt"

	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// recent caches records that the state machine has just read or written. A put reads its key first (for
// create_index), and reading it back through Badger's tables was half of an entry's processor time.
// Only Update uses it, so it needs no lock.
//
// It has a part of the state at index at. That is also the state at a later index unless there were
// other writes in between. The only such writes are versions that the engine had when it was opened:
// their entries are applied again.
//
// It has two halves, young and old. A hit moves a record to the young half. When that is full it
// becomes the old one, whose records are dropped.
type recent struct {
	engine     *engineDir
	at         uint64
	young, old map[string]content
	bytes      int // of young
}

const (
	// recentHalf bounds each half, in bytes with overhead.
	recentHalf     = 16 << 20
	recentOverhead = 96
)

// begin prepares r for reads of eng at base, and drops what is not valid there.
func (r *recent) begin(eng *engineDir, base uint64) {
	if r.engine != eng || base < r.at || (base > r.at && r.at < eng.versionAtOpen) {
		r.forget()
	}
	r.engine, r.at = eng, base
}

func (r *recent) forget() {
	r.young, r.old, r.bytes = make(map[string]content), nil, 0
}

func (r *recent) get(key []byte) (content, bool) {
	if s, ok := r.young[string(key)]; ok {
		return s, true
	}
	s, ok := r.old[string(key)]
	if ok {
		r.put(key, s)
	}
	return s, ok
}

// put caches a record; if it is large, only the head, if it has one.
func (r *recent) put(key []byte, s content) {
	if s.omitted == 0 {
		s = withoutLargeValue(key, s.value)
	}
	if s.value == nil {
		r.drop(key)
		return
	}
	if old, ok := r.young[string(key)]; ok {
		r.bytes -= len(old.value) + len(key) + recentOverhead
	}
	r.young[string(key)] = s
	if r.bytes += len(s.value) + len(key) + recentOverhead; r.bytes >= recentHalf {
		r.young, r.old, r.bytes = make(map[string]content, len(r.young)), r.young, 0
	}
}

func (r *recent) drop(key []byte) {
	if old, ok := r.young[string(key)]; ok {
		r.bytes -= len(old.value) + len(key) + recentOverhead
		delete(r.young, string(key))
	}
	delete(r.old, string(key))
}

// An entry may concern a thousand keys with values of half a MiB each. So an Update never
// retains a large record that it has read. Of a user's key it retains the head: the record
// without its value. Whether the key exists, its indexes, its holder and its deadline are all
// in there. Code that needs the value reads it again, and a record whose head has changed is
// assembled when it is written (Commit), one at a time.

// content is a record as an Update has it in memory.
type content struct {
	// value is the record. If omitted is not 0, the value is still in the engine and this is
	// the head of a user's key, or nil for another large record.
	value []byte
	// omitted is the number of bytes of the record that are not in value.
	omitted int
}

func (s content) size() int { return len(s.value) + s.omitted }

// withoutLargeValue returns a record without what is too large to retain.
func withoutLargeValue(key, value []byte) content {
	if len(value) <= keys.MaxHead {
		return content{value: value}
	}
	if bytes.HasPrefix(key, []byte(keys.KVPrefix)) {
		if head, field := keys.CutValue(value); len(field) > 0 {
			return content{value: head, omitted: len(field)}
		}
	}
	return content{omitted: len(value)}
}

// complete returns the complete record of key, of which s may have only a part.
func (u *Update) complete(key []byte, s content) ([]byte, error) {
	if s.omitted == 0 {
		return s.value, nil
	}
	stored, found, err := u.engine.get(u.view, key)
	if err == nil && !found {
		err = fmt.Errorf("reading %q: %w: its value is missing", key, ErrCorrupt)
	}
	if err != nil {
		u.Fail(err)
		return nil, err
	}
	if s.value == nil {
		return stored, nil
	}
	_, field := keys.CutValue(stored)
	return keys.JoinValue(s.value, field), nil
}

// content returns what Get would find, without the part that is not in memory.
func (t *Tx) content(key []byte) (s content, found bool, err error) {
	if t.u.err != nil {
		return content{}, false, t.u.err
	}
	c := t.cell(key)
	if c.tx == t.number {
		return c.next, c.exists, nil
	}
	if t.hides(key) {
		return content{}, false, nil
	}
	_, err = t.u.load(c)
	return c.content, c.found, err
}

// Head reads the record of a user's key without its value, and the length of the value. Its memory does not
// grow with the value. kv is nil if the key does not exist.
func (t *Tx) Head(stored []byte) (kv *record.KV, length int, err error) {
	s, found, err := t.content(stored)
	if err != nil || !found {
		return nil, 0, err
	}
	if s.value == nil {
		return nil, 0, keys.ErrNoHead
	}
	return keys.DecodeHead(s.value, s.omitted)
}

// SetHead writes the record of an existing user's key, which keeps its value. kv has none.
func (t *Tx) SetHead(stored []byte, kv *record.KV) error {
	head, err := keys.EncodeRecord(kv)
	if err != nil {
		return err
	}
	s, _, err := t.content(stored)
	if err != nil {
		return err
	}
	if s.omitted > 0 {
		t.put(stored, content{value: head, omitted: s.omitted}, true)
		return nil
	}
	_, field := keys.CutValue(s.value)
	t.put(stored, content{value: keys.JoinValue(head, field)}, true)
	return nil
}
