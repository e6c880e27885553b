package keys

import (
	"errors"
	"fmt"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"
)

// The limits are the same on every node and cannot be configured: replicas with different limits
// would diverge. They are checked before a proposal, never when an entry is applied.
const (
	// MaxKeyLen is the longest user key, in bytes. The shortest has one byte.
	MaxKeyLen = 4096
	// MaxValueLen is the largest user value, in bytes; empty ones are allowed.
	MaxValueLen = 524288
	// MaxOps is the most operations in one batch or transaction.
	MaxOps = 1024
	// MaxEntryBytes is the largest log entry, and so the largest batch.
	MaxEntryBytes = 1 << 20
	// MaxRecordLen is the largest stored value, in bytes.
	MaxRecordLen = 1<<20 - 1
	// MaxStoredKeyLen is MaxKeyLen plus the longest prefix, that of a held key, which has a
	// session's id.
	MaxStoredKeyLen = MaxKeyLen + 64 + MaxNameLen

	// MaxNameLen is the longest name or id of a service, session or node, in bytes.
	MaxNameLen = 128
	// MaxIDLen is the longest id of an instance or a check, in bytes. Schedulers join a UUID and
	// the names of a task, a service and a port, and the id of a check contains that of its
	// instance.
	MaxIDLen = 512
	// MaxServiceBytes bounds an instance of a service as it is registered, data included.
	MaxServiceBytes = 64 << 10
	// MinTTL and MaxTTL bound a time to live. A time to live of 0 means no expiry.
	MinTTL = 100 * time.Millisecond
	MaxTTL = 10 * 365 * 24 * time.Hour
	// GoneFor is how long an expired instance is reported as ServiceExpired, and not as NotFound.
	GoneFor = time.Hour
	// RecentlyGoneFor is how long an expired instance counts as missing from a service that has
	// others. It is short, because an instance with another id may have replaced it.
	RecentlyGoneFor = 5 * time.Minute
)

// The errors of the checks.
var (
	// ErrEmptyKey, ErrKeyTooLong, ErrValueTooLarge, ErrTooManyOps and
	// ErrEntryTooLarge: a limit was exceeded, and nothing was changed.
	ErrEmptyKey      = errors.New("key is empty")
	ErrKeyTooLong    = errors.New("key is too long")
	ErrValueTooLarge = errors.New("value is too large")
	ErrTooManyOps    = errors.New("too many operations")
	ErrEntryTooLarge = errors.New("batch is too large")
	// ErrBadName and ErrBadTTL: the name or the TTL of a service is invalid, and nothing was
	// changed.
	ErrBadName = errors.New("bad name")
	ErrBadTTL  = errors.New("bad ttl")
)

// CheckKey checks a user key against the limits.
func CheckKey(key []byte) error {
	if len(key) == 0 {
		return ErrEmptyKey
	}
	if len(key) > MaxKeyLen {
		return fmt.Errorf("%w: %d bytes, at most %d", ErrKeyTooLong, len(key), MaxKeyLen)
	}
	return nil
}

// CheckValue checks a user value against the limits.
func CheckValue(value []byte) error {
	if len(value) > MaxValueLen {
		return fmt.Errorf("%w: %d bytes, at most %d", ErrValueTooLarge, len(value), MaxValueLen)
	}
	return nil
}

// CheckID checks the id of an instance or a check: 1 to MaxIDLen bytes of printable UTF-8.
func CheckID(id string) error { return checkPrintable(id, MaxIDLen) }

func checkPrintable(id string, limit int) error {
	if id == "" || len(id) > limit {
		return fmt.Errorf("%w: %d bytes, must be 1 to %d", ErrBadName, len(id), limit)
	}
	if strings.ContainsFunc(id, func(c rune) bool { return c == utf8.RuneError || !unicode.IsPrint(c) }) {
		return fmt.Errorf("%w: %q may only contain printable characters", ErrBadName, id)
	}
	return nil
}

// CheckName checks the name of a service, node or session: 1 to MaxNameLen bytes of printable UTF-8
// without a slash.
func CheckName(name string) error {
	if err := checkPrintable(name, MaxNameLen); err != nil {
		return err
	}
	if strings.Contains(name, "/") {
		return fmt.Errorf("%w: %q may not contain a slash", ErrBadName, name)
	}
	return nil
}

// PlainName reports whether a name has only A-Z a-z 0-9 . _ - in it, like the ids of members.
func PlainName(name string) bool {
	return !strings.ContainsFunc(name, func(c rune) bool {
		return (c < 'a' || c > 'z') && (c < 'A' || c > 'Z') && (c < '0' || c > '9') && c != '.' && c != '_' && c != '-'
	})
}

// CheckTTL checks a time to live; 0 means no expiry.
func CheckTTL(ttl time.Duration) error {
	if ttl != 0 && (ttl < MinTTL || ttl > MaxTTL) {
		return fmt.Errorf("%w: %v, must be 0 or %v to %v", ErrBadTTL, ttl, MinTTL, MaxTTL)
	}
	return nil
}

// CheckService checks the arguments of SetService against the limits.
func CheckService(name string, data []byte, ttl time.Duration) error {
	if err := CheckName(name); err != nil {
		return fmt.Errorf("service: %w", err)
	}
	if len(data) > MaxServiceBytes-serviceOverhead {
		return fmt.Errorf("%w: service %q: %d bytes, at most %d",
			ErrValueTooLarge, name, len(data), MaxServiceBytes-serviceOverhead)
	}
	if err := CheckTTL(ttl); err != nil {
		return fmt.Errorf("service %q: %w", name, err)
	}
	return nil
}

// serviceOverhead is the size of a service without its data: its name, twice, and
// the name of the node that it was registered on.
const serviceOverhead = 512
