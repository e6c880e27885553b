package apierror

import (
	"github.com/neogan74/konsul/internal/persistence/keys"
)

// CheckName checks the name of a service, a session, a node, a token or a policy. subject is for
// the error.
func CheckName(subject, name string) error {
	if keys.CheckName(name) != nil {
		return badName(subject, name, "printable text without a slash", keys.MaxNameLen)
	}
	return nil
}

// CheckID checks the id of an instance or a check. subject is for the error.
func CheckID(subject, id string) error {
	if keys.CheckID(id) != nil {
		return badName(subject, id, "printable text", keys.MaxIDLen)
	}
	return nil
}

func badName(subject, name, rule string, limit int) error {
	e := BadRequest("%s must be 1 to %d bytes of %s", subject, limit, rule)
	if len(name) > limit {
		e.Limit = new(uint64(limit))
	}
	return e
}

// CheckKey returns an error if a key is empty or too long. subject names the key in the error.
func CheckKey(subject string, key []byte) error {
	if len(key) == 0 {
		return BadRequest("%s is empty", subject)
	}
	return CheckPrefix(subject, key)
}

// CheckPrefix is CheckKey for a prefix, which may be empty.
func CheckPrefix(subject string, prefix []byte) error {
	if len(prefix) > keys.MaxKeyLen {
		e := BadRequest("%s too long: %d bytes, at most %d", subject, len(prefix), keys.MaxKeyLen)
		e.Limit = new(uint64(keys.MaxKeyLen))
		return e
	}
	return nil
}
