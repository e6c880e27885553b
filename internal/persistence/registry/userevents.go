package registry

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"slices"

	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// Recipient returns the number that stands for an agent in a user event. agent is the UUID of a
// host, or the id of a member or of the shared node.
func Recipient(agent string) uint64 {
	hash := sha256.Sum256([]byte(keys.Fold(agent)))
	return binary.BigEndian.Uint64(hash[:])
}

// UserEvents returns the newest user events for an agent (see Recipient), the oldest first. It
// omits their lists of recipients, which could take megabytes.
func (v View) UserEvents(agent string) (all []*record.UserEvent, err error) {
	recipient := Recipient(agent)
	err = v.Scan([]byte(keys.UserEventPrefix), nil, func(stored, value []byte) error {
		if len(stored) == len(keys.UserEventPrefix) {
			return nil // the number of the newest one
		}
		e := new(record.UserEvent)
		if err := keys.DecodeAt(stored, value, e); err != nil {
			return err
		}
		forAll := e.NodeFilter == "" && e.ServiceFilter == ""
		if forAll || slices.Contains(e.Recipients, recipient) {
			e.Recipients = nil
			all = append(all, e)
		}
		return nil
	})
	slices.SortFunc(all, func(a, b *record.UserEvent) int { return cmp.Compare(a.Seq, b.Seq) })
	return all, err
}
