package backup

import (
	"bytes"
	"errors"
	"io"
	"time"

	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/snapshot"
)

// Entry is a key of a backup.
type Entry struct {
	Value []byte
	Flags uint64
	// TTL is the time that the key had left, within the limits of a TTL; 0 = it does not expire.
	TTL time.Duration
	// Ephemeral is set if the key was to be deleted at the end of the session that held it.
	Ephemeral bool
}

// ErrLargePrefix means that a prefix exceeds the limits given to ReadPrefix.
var ErrLargePrefix = errors.New("the prefix is too large")

// ReadPrefix returns the keys with a prefix in src, which is a full state. It keeps only these in
// memory: at most maxKeys, with maxBytes of keys and values. It reads src to its end, because
// nothing is verified before.
func ReadPrefix(src snapshot.Source, prefix string, maxKeys, maxBytes int) (map[string]Entry, error) {
	p := prefixReader{prefix: []byte(prefix), found: map[string]*record.KV{}, deletesKeys: map[string]bool{}}
	for len(p.found) <= maxKeys && p.size <= maxBytes {
		r, err := src.Next()
		if errors.Is(err, io.EOF) {
			return p.entries(), nil
		}
		if err != nil {
			return nil, err
		}
		if err := p.add(r); err != nil {
			return nil, err
		}
	}
	return nil, ErrLargePrefix
}

// prefixReader collects the keys with a prefix, and the records that say when they end.
type prefixReader struct {
	prefix []byte
	found  map[string]*record.KV
	size   int
	// deletesKeys has each session that holds a found key. In a state, sessions follow the keys.
	deletesKeys map[string]bool
	clock       record.Time
}

func (p *prefixReader) add(r snapshot.Record) error {
	switch kind, name := keys.KindOf(r.Key); {
	case kind == keys.KindKV && bytes.HasPrefix(name, p.prefix):
		return p.addKey(string(name), r)
	case kind == keys.KindSession:
		return p.addSession(r)
	case kind == keys.KindTime:
		return keys.DecodeAt(r.Key, r.Value, &p.clock)
	}
	return nil
}

func (p *prefixReader) addKey(name string, r snapshot.Record) error {
	var kv record.KV
	if err := keys.DecodeAt(r.Key, r.Value, &kv); err != nil {
		return err
	}
	// A forged record can be large in any field, so each field is either counted or dropped.
	p.found[name] = &record.KV{Value: kv.Value, Flags: kv.Flags, Deadline: kv.Deadline, Session: kv.Session}
	p.size += len(name) + len(kv.Value) + len(kv.Session)
	if kv.Session != "" {
		p.deletesKeys[kv.Session] = false
	}
	return nil
}

func (p *prefixReader) addSession(r snapshot.Record) error {
	const behaviorDelete = 1 // command.SessionCreate_DELETE, which is in a higher layer
	var session record.Session
	if err := keys.DecodeAt(r.Key, r.Value, &session); err != nil {
		return err
	}
	if _, holds := p.deletesKeys[session.Id]; holds {
		p.deletesKeys[session.Id] = session.Behavior == behaviorDelete
	}
	return nil
}

func (p *prefixReader) entries() map[string]Entry {
	all := make(map[string]Entry, len(p.found))
	for name, kv := range p.found {
		entry := Entry{Value: kv.Value, Flags: kv.Flags, Ephemeral: p.deletesKeys[kv.Session]}
		if kv.Deadline != 0 {
			left := time.Duration(kv.Deadline - p.clock.Now)
			entry.TTL = min(max(left, keys.MinTTL), keys.MaxTTL)
		}
		all[name] = entry
	}
	return all
}
