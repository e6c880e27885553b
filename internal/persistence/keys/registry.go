package keys

import (
	"bytes"
	"strings"
)

// The stored keys of services, checks and sessions, and of deadlines. They contain the names of
// services and the ids of nodes as Fold returns them, and so do the results of their inverses.

// storedSlash replaces a slash in an id, because slashes separate the parts of a stored key. UTF-8
// text never contains it, and it sorts like a slash: after all text that begins with ".", and
// before "0".
const storedSlash = ".\xff"

// idOf turns a part of a stored key back into an id.
func idOf(part string) string { return strings.ReplaceAll(part, storedSlash, "/") }

// path joins names and ids to a stored key.
func path(prefix string, names ...string) []byte {
	n := len(prefix)
	for _, name := range names {
		n += len(name) + 1
	}
	b := append(make([]byte, 0, n), prefix...)
	for i, name := range names {
		if i > 0 {
			b = append(b, '/')
		}
		b = append(b, strings.ReplaceAll(name, "/", storedSlash)...)
	}
	return b
}

// ServiceKey returns the stored key of an instance of a service.
func ServiceKey(name, id string) []byte { return path(ServicePrefix, Fold(name), id) }

// ServiceInstances returns the prefix of the stored keys of a service's instances.
func ServiceInstances(name string) []byte { return path(ServicePrefix, Fold(name), "") }

// ServiceName is the inverse of ServiceKey.
func ServiceName(stored []byte) (name, id string, ok bool) { return cutPath(stored, ServicePrefix) }

// InstanceCheckSubject returns the subject of the TTL check of an instance.
func InstanceCheckSubject(name, id, check string) []byte {
	return path(ServicePrefix, Fold(name), id, check)
}

// NodeCheckKey returns the stored key of a check of a node.
func NodeCheckKey(node, id string) []byte { return path(CheckPrefix, Fold(node), id) }

// NodeChecks returns the prefix of the stored keys of a node's checks; with "" of all.
func NodeChecks(node string) []byte {
	if node == "" {
		return []byte(CheckPrefix)
	}
	return path(CheckPrefix, Fold(node), "")
}

// NodeCheckName is the inverse of NodeCheckKey.
func NodeCheckName(stored []byte) (node, id string, ok bool) { return cutPath(stored, CheckPrefix) }

// SessionKey returns the stored key of a session.
func SessionKey(id string) []byte { return path(SessionPrefix, id) }

// SessionID is the inverse of SessionKey.
func SessionID(stored []byte) (string, bool) {
	id, ok := bytes.CutPrefix(stored, []byte(SessionPrefix))
	return string(id), ok
}

// NodeKey returns the stored key of a node.
func NodeKey(id string) []byte { return path(NodePrefix, Fold(id)) }

// NodeID is the inverse of NodeKey.
func NodeID(stored []byte) (string, bool) {
	id, ok := bytes.CutPrefix(stored, []byte(NodePrefix))
	return idOf(string(id)), ok
}

// UserEventKey returns the stored key of a slot for a user event.
func UserEventKey(slot byte) []byte { return append([]byte(UserEventPrefix), slot) }

// NewestUserEvent returns the stored key of the newest event's number and the order of the slots.
func NewestUserEvent() []byte { return []byte(UserEventPrefix) }

// TimeKey returns the stored key of the cluster's time.
func TimeKey() []byte { return []byte(timeKey) }

// GoneKey returns the stored key that marks an instance as expired.
func GoneKey(name, id string) []byte { return path(GonePrefix, Fold(name), id) }

// GoneName is the inverse of GoneKey.
func GoneName(stored []byte) (name, id string, ok bool) { return cutPath(stored, GonePrefix) }

// GoneInstances returns the prefix of the markers of a service's expired instances.
func GoneInstances(name string) []byte { return path(GonePrefix, Fold(name), "") }

// DelayKey returns the stored key that marks a user's key as under a lock delay.
func DelayKey(key []byte) []byte { return join(delayPrefix, key) }

// RevokedKey returns the stored key that marks an owner of sessions as revoked, or with "" the
// prefix of all. An acl.LoginPrefix stands for all names of its rule.
func RevokedKey(owner string) []byte { return join(revokedPrefix, []byte(owner)) }

// HeldKey returns the stored key that records that a session holds a user's key.
func HeldKey(session string, key []byte) []byte { return append(HeldKeys(session), key...) }

// HeldKeys returns the prefix of HeldKey for all keys of a session.
func HeldKeys(session string) []byte { return path(HeldPrefix, session, "") }

// LeaseKey returns the stored key of the lease of a subject. A marker is its own lease.
func LeaseKey(subject []byte) []byte {
	if isMarker(subject) {
		return subject
	}
	return join(LeasePrefix, subject)
}

// isMarker reports whether a subject has no record besides its lease.
func isMarker(subject []byte) bool {
	return bytes.HasPrefix(subject, []byte(GonePrefix)) || bytes.HasPrefix(subject, []byte(delayPrefix)) ||
		bytes.HasPrefix(subject, []byte(revokedPrefix))
}

// cutPath splits prefix<name>/<id>.
func cutPath(stored []byte, prefix string) (name, id string, ok bool) {
	rest, ok := strings.CutPrefix(string(stored), prefix)
	if !ok {
		return "", "", false
	}
	name, id, ok = strings.Cut(rest, "/")
	return name, idOf(id), ok && !strings.Contains(id, "/")
}

// Subject is the record that a deadline belongs to. One of the groups of fields is set.
type Subject struct {
	// Key is a user's key.
	Key []byte
	// Service and Instance name an instance; with Check, one of its checks.
	Service, Instance, Check string
	// Node and Check name a check of a node.
	Node string
	// Session is a session's id.
	Session string
	// Token is a token's id; it has no lease.
	Token string
	// Marker: the subject has no record besides its lease.
	Marker bool
	// IdempotencyQueue: the subject is the queue of idempotency results; it has no lease.
	IdempotencyQueue bool
}

// ParseSubject parses the subject of a deadline. The key shares memory with it.
func ParseSubject(subject []byte) (Subject, bool) {
	if key, ok := UserKey(subject); ok {
		return Subject{Key: key}, true
	}
	if name, id, ok := ServiceName(subject); ok {
		return Subject{Service: name, Instance: id}, true
	}
	if last := bytes.LastIndexByte(subject, '/'); last >= 0 {
		if name, id, ok := ServiceName(subject[:last]); ok {
			return Subject{Service: name, Instance: id, Check: idOf(string(subject[last+1:]))}, true
		}
	}
	if node, id, ok := NodeCheckName(subject); ok {
		return Subject{Node: node, Check: id}, true
	}
	if id, ok := SessionID(subject); ok {
		return Subject{Session: id}, true
	}
	if id, ok := bytes.CutPrefix(subject, []byte(aclTokenPrefix)); ok {
		return Subject{Token: string(id)}, true
	}
	if string(subject) == idemWindowKey {
		return Subject{IdempotencyQueue: true}, true
	}
	return Subject{Marker: true}, isMarker(subject)
}

// Owner returns the user's key that a stored key belongs to. The stored key is that of its record,
// of its entry in the index of deadlines, or of the hold of a session. These are removed with the
// key.
func Owner(stored []byte) (key []byte, ok bool) {
	if key, ok := UserKey(stored); ok {
		return key, true
	}
	if _, subject, ok := DueAt(stored); ok {
		return UserKey(subject)
	}
	if rest, ok := bytes.CutPrefix(stored, []byte(HeldPrefix)); ok {
		_, key, ok := bytes.Cut(rest, []byte{'/'})
		return key, ok
	}
	return nil, false
}
