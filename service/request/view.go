package request

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/neogan74/konsul/internal/persistence/history"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/registry"
	"github.com/neogan74/konsul/internal/security/acl"
)

// Principal is the client for which a view is filtered, usually a *Caller. The view asks for its
// identity at each read, so that a change of its policies also applies to an open view.
type Principal interface {
	Identity() *acl.Identity
}

// filteredView is a View without what a request may not read. Handlers get no other one from
// Backend.Read, so a response cannot have too much. It embeds nothing, so that a new method of View
// cannot bypass the filter.
type filteredView struct {
	all    View
	reader Principal
}

func (v *filteredView) Index() uint64        { return v.all.Index() }
func (v *filteredView) Time() (int64, error) { return v.all.Time() }
func (v *filteredView) Close()               { v.all.Close() }
func (v *filteredView) UseListCache()        { v.all.UseListCache() }
func (v *filteredView) VerifyTables(ctx context.Context, prefix []byte) error {
	return v.all.VerifyTables(ctx, prefix)
}

func (v *filteredView) KV(key []byte) (*record.KV, error) {
	if !v.reader.Identity().AllowsName(acl.Keys, key, acl.Read) {
		return nil, mvcc.ErrKeyNotFound
	}
	return v.all.KV(key)
}

func (v *filteredView) DeletedAt(ctx context.Context, key []byte) (uint64, error) {
	if !v.reader.Identity().AllowsName(acl.Keys, key, acl.Read) {
		return 0, nil
	}
	return v.all.DeletedAt(ctx, key)
}

// Deletions omits the keys and ranges that are hidden completely.
func (v *filteredView) Deletions(fn func(keys.Deletion)) error {
	return v.all.Deletions(func(d keys.Deletion) {
		key, _ := keys.UserKey(d.From)
		shown := v.reader.Identity().AllowsName(acl.Keys, key, acl.List)
		if !shown && len(d.To) > 0 {
			next, more := v.reader.Identity().NextAllowed(acl.Keys, key, acl.List)
			shown = more && bytes.Compare(keys.KVKey([]byte(next)), d.To) < 0
		}
		if shown {
			fn(d)
		}
	})
}

// LogEvents omits the drops of prefixes in which the reader may read nothing.
func (v *filteredView) LogEvents() ([]*record.LogEvent, error) {
	events, err := v.all.LogEvents()
	hidden := func(e *record.LogEvent) bool { return !v.reader.Identity().AllowsAny(acl.Keys, e.Prefix, acl.Read) }
	return slices.DeleteFunc(events, hidden), err
}

func (v *filteredView) LastReset() (*record.Reset, error) { return v.all.LastReset() }

func (v *filteredView) Annotation(index uint64) (*record.Annotation, error) {
	return v.all.Annotation(index)
}

func (v *filteredView) Parts(ctx context.Context, index uint64) (history.Parts, error) {
	return v.all.Parts(ctx, index)
}

func (v *filteredView) IndexAt(t time.Time) (uint64, error) { return v.all.IndexAt(t) }

func (v *filteredView) Log(
	ctx context.Context, o history.LogOptions, visit func(history.LogEntry) bool,
) (history.LogResult, error) {
	o.Allowed = func(key []byte) (bool, []byte) { return v.allows(key, acl.Read) }
	return v.all.Log(ctx, o, visit)
}

func (v *filteredView) Changed(ctx context.Context, o history.EntryOptions, fn func(history.KeyChange) error) error {
	o.Allowed = func(key []byte) (bool, []byte) { return v.allows(key, acl.Read) }
	return v.all.Changed(ctx, o, func(c history.KeyChange) error {
		if !v.reader.Identity().AllowsName(acl.Keys, c.Key, acl.Read) { // the history reads ahead
			return nil
		}
		return fn(c)
	})
}

// allows reports whether the reader has a level on a key. If not, next is the next key on which it
// may have the level; nil if there is none.
func (v *filteredView) allows(key []byte, want acl.Level) (ok bool, next []byte) {
	who := v.reader.Identity()
	if who.AllowsName(acl.Keys, key, want) {
		return true, nil
	}
	if name, more := who.NextAllowed(acl.Keys, key, want); more {
		return false, []byte(name)
	}
	return false, nil
}

func (v *filteredView) Scan(prefix, start []byte, fn func(key, value []byte) error) error {
	return v.scan(start, acl.Read, func(start []byte, allowed func([]byte) bool) error {
		return v.all.Scan(prefix, start, func(stored, value []byte) error {
			if !allowed(stored) {
				return mvcc.ErrStop
			}
			return fn(stored, value)
		})
	})
}

func (v *filteredView) ScanVersions(prefix, start []byte, fn func(key []byte, version uint64) error) error {
	return v.scan(start, acl.List, func(start []byte, allowed func([]byte) bool) error {
		return v.all.ScanVersions(prefix, start, func(stored []byte, version uint64) error {
			if !allowed(stored) {
				return mvcc.ErrStop
			}
			return fn(stored, version)
		})
	})
}

// scan skips from each denied key to the next one that may be allowed, because a token for a few
// keys must not make the node read all others.
func (v *filteredView) scan(
	start []byte, want acl.Level, part func(start []byte, allowed func(stored []byte) bool) error,
) error {
	for {
		var next []byte
		err := part(start, func(stored []byte) bool {
			key, ok := keys.UserKey(stored)
			if ok {
				ok, next = v.allows(key, want)
			}
			return ok
		})
		if err != nil || next == nil {
			return err
		}
		start = keys.KVKey(next)
	}
}

func (v *filteredView) Instance(name, id string) (*record.Service, error) {
	if !v.reader.Identity().AllowsName(acl.Services, []byte(name), acl.Read) {
		return nil, nil
	}
	return v.all.Instance(name, id)
}

func (v *filteredView) Session(id string) (*record.Session, int64, error) {
	s, deadline, err := v.all.Session(id)
	if err != nil {
		return nil, 0, err
	}
	visible, err := v.seesSession(s)
	if !visible {
		return nil, 0, cmp.Or(err, registry.ErrSessionNotFound)
	}
	return s, deadline, nil
}

func (v *filteredView) Sessions(fn func(s *record.Session, deadline int64) error) error {
	return v.all.Sessions(func(s *record.Session, deadline int64) error {
		visible, err := v.seesSession(s)
		if !visible {
			return err
		}
		return fn(s, deadline)
	})
}

func (v *filteredView) seesSession(s *record.Session) (bool, error) {
	who := v.reader.Identity()
	if who.Allows(acl.Sessions, acl.Read) {
		return true, nil
	}
	node, err := v.all.Node(s.Node)
	if err != nil {
		return false, err
	}
	return who.AllowsName(acl.NodeSessions, []byte(node.Name), acl.Read), nil
}

// Held needs no permission for the session, because each key names its holder.
func (v *filteredView) Held(session string, fn func(key []byte) error) error {
	return v.all.Held(session, func(key []byte) error {
		if !v.reader.Identity().AllowsName(acl.Keys, key, acl.Read) {
			return nil
		}
		return fn(key)
	})
}

func (v *filteredView) NodeCheck(node, id string) (*record.Check, error) {
	if !v.reader.Identity().Allows(acl.Checks, acl.Read) {
		return nil, nil
	}
	return v.all.NodeCheck(node, id)
}

// Node, NodeStatus and UserEvents do not filter: their callers check the permissions for the
// results.
func (v *filteredView) Node(id string) (*record.Node, error)        { return v.all.Node(id) }
func (v *filteredView) NodeStatus(id string) (record.Status, error) { return v.all.NodeStatus(id) }
func (v *filteredView) UserEvents(cache *registry.EventCache, agent string) ([]*record.UserEvent, error) {
	return v.all.UserEvents(cache, agent)
}

// OptionalKV returns nil for a key that does not exist.
func OptionalKV(v View, key []byte) (*record.KV, error) {
	kv, err := v.KV(key)
	if errors.Is(err, mvcc.ErrKeyNotFound) {
		return nil, nil
	}
	return kv, err
}
