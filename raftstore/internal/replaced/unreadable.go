package replaced

import (
	"errors"
	"os"
	"slices"
	"time"
)

// unreadable is a state that the node could not read at its start. It is not offered, but it stays
// until a drop or its expiry, because a later start may be able to read it.
type unreadable struct {
	restore uint64 // or a later restore, if that is unknown
	expires time.Time
	remove  func() error
}

func unreadableAt(path string, restore uint64, remove func() error) unreadable {
	written := time.Now()
	info, err := os.Lstat(path)
	if err == nil && info.ModTime().Before(written) {
		written = info.ModTime()
	}
	return unreadable{restore: restore, expires: written.Add(Retention), remove: remove}
}

// pruneUnreadable removes the unreadable states that were dropped or have expired.
func (k *Keeper) pruneUnreadable() error {
	if len(k.unreadable) == 0 {
		return nil
	}
	dropped, err := k.lastDrop()
	k.unreadable = slices.DeleteFunc(k.unreadable, func(u unreadable) bool {
		if u.restore >= dropped && time.Now().Before(u.expires) {
			return false
		}
		failure := u.remove()
		err = errors.Join(err, failure)
		return failure == nil
	})
	return err
}
