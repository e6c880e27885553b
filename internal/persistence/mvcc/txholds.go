package mvcc

import (
	"bytes"
	"slices"

	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/store"
)

// maxHoldSearchBytes bounds the records that one attempt of Holds reads.
const maxHoldSearchBytes = 8 << 20

// Holds calls fn for each user's key that a session holds below one of the prefixes, in the order
// of keys.HeldKey. fn must not write, and key is valid only during the call.
//
// It reads either the keys of the prefixes or the index of all held keys, and fn gets the same
// calls. To take the shorter way it tries both with a growing budget. If both are long it walks the
// index, which needs no memory.
func (t *Tx) Holds(userPrefixes [][]byte, fn func(session string, key []byte) error) error {
	var wanted keys.Prefixes
	for _, prefix := range userPrefixes {
		wanted.Add(prefix)
	}
	visit := func(stored []byte) error {
		hold, isHold := bytes.CutPrefix(stored, []byte(keys.HeldPrefix))
		session, key, _ := bytes.Cut(hold, []byte{'/'})
		if !isHold || !wanted.Covers(key) {
			return nil
		}
		return fn(string(session), key)
	}
	for _, factor := range []int{1, 8, 64} {
		budget := store.Budget{Keys: factor * t.rangeAfter(), Bytes: maxHoldSearchBytes}
		dependents, all, err := t.dependents(wanted, budget)
		if err != nil {
			return err
		}
		if all {
			for _, stored := range dependents {
				if err := visit(stored); err != nil {
					return err
				}
			}
			return nil
		}
		short, err := t.u.disk.WalkFew([]byte(keys.HeldPrefix), &budget, func(store.Item) error { return nil })
		if err != nil {
			return err
		}
		if short {
			break
		}
	}
	return t.ScanKeys([]byte(keys.HeldPrefix), visit)
}

// dependents lists the stored keys of the holds and deadlines below prefixes of users' keys, in
// byte order, if the budget allows it.
func (t *Tx) dependents(prefixes keys.Prefixes, budget store.Budget) (list [][]byte, all bool, err error) {
	for _, prefix := range prefixes {
		few, all, err := t.listIfFew(keys.KVKey(prefix), &budget)
		if err != nil || !all {
			return nil, false, err
		}
		own, err := t.writtenUnder(keys.KVKey(prefix))
		if err != nil {
			return nil, false, err
		}
		for _, refs := range append(few, own...) {
			list = append(list, refs.Others()...)
		}
	}
	slices.SortFunc(list, bytes.Compare)
	return slices.CompactFunc(list, bytes.Equal), true, nil
}
