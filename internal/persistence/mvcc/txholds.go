package mvcc

import (
	"bytes"
	"slices"

	"github.com/neogan74/konsul/internal/persistence/keys"
)

// Holds calls fn for each user's key that a session holds below one of the prefixes, in the order
// of keys.HeldKey. fn must not write, and key is valid only during the call.
//
// Prefixes with few keys are read directly. Otherwise Holds walks the index of all held keys once,
// so its cost never depends on the size of a prefix. fn gets the same calls either way.
func (t *Tx) Holds(userPrefixes [][]byte, fn func(session string, key []byte) error) error {
	var wanted prefixes
	for _, prefix := range userPrefixes {
		if stored := keys.KVKey(prefix); wanted.covering(stored) == nil {
			wanted.add(stored)
		}
	}
	visit := func(stored []byte) error {
		hold, isHold := bytes.CutPrefix(stored, []byte(keys.HeldPrefix))
		session, key, _ := bytes.Cut(hold, []byte{'/'})
		if !isHold || wanted.covering(keys.KVKey(key)) == nil {
			return nil
		}
		return fn(string(session), key)
	}
	var dependents [][]byte
	for _, prefix := range wanted.gone {
		few, all, err := t.listIfFew(prefix)
		if err != nil {
			return err
		}
		if !all {
			return t.ScanKeys([]byte(keys.HeldPrefix), visit)
		}
		own, err := t.writtenUnder(prefix)
		if err != nil {
			return err
		}
		for _, refs := range append(few, own...) {
			dependents = append(dependents, refs.Others()...)
		}
	}
	slices.SortFunc(dependents, bytes.Compare)
	for _, stored := range slices.CompactFunc(dependents, bytes.Equal) {
		if err := visit(stored); err != nil {
			return err
		}
	}
	return nil
}
