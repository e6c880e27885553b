package kv

import (
	"context"

	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/service/request"
)

// KeyIndex returns the modify index of a key. For a missing key it returns an index that stays the
// same until the key is written, and that is at least that of its deletion.
func KeyIndex(v request.View, key []byte) (uint64, error) {
	kv, err := request.OptionalKV(v, key)
	if err != nil || kv != nil {
		return kv.GetModifyIndex(), err
	}
	return lastRemoval(v, keys.KVKey(key), append(keys.KVKey(key), 0))
}

// PrefixIndex returns the index of the last change of the list with this prefix and separator. It
// never decreases, and members with the same state return the same index. With a separator it reads
// only as many keys as the list does, so it may ignore a put that does not change the list.
func PrefixIndex(v request.View, prefix, separator []byte) (uint64, error) {
	stored := keys.KVKey(prefix)
	removed, err := lastRemoval(v, stored, keys.PrefixEnd(stored))
	if err != nil {
		return 0, err
	}
	l := lister{ListOptions: ListOptions{Prefix: prefix, Separator: separator}}
	err = l.walk(v)
	return max(removed, l.newest), err
}

// lastRemoval returns an index after which no deletion and no restore has removed a stored key of
// from..to.
func lastRemoval(v request.View, from, to []byte) (uint64, error) {
	reset, err := v.LastReset()
	if err != nil {
		return 0, err
	}
	index := reset.Index
	err = v.Deletions(func(d keys.Deletion) {
		if d.Index > index && d.Overlaps(from, to) {
			index = d.Index
		}
	})
	return index, err
}

// keyChanged reports whether a key has changed after an index. A restore can lower the modify
// index, so it counts as a change unless the client has the restored record.
func keyChanged(v request.View, key []byte, after uint64) (bool, error) {
	index, err := KeyIndex(v, key)
	if err != nil || index >= after {
		return index > after, err
	}
	reset, err := v.LastReset()
	return reset.GetIndex() > after, err
}

// prefixChanged is keyChanged for a list.
func prefixChanged(v request.View, prefix, separator []byte, after uint64) (bool, error) {
	index, err := PrefixIndex(v, prefix, separator)
	return index > after, err
}

// skipHistory returns the options for a blocking read that needs no history, however old its index
// is. If changed finds a change in this node's newest state, the read does not wait. Otherwise it
// waits for a change after that state.
func (k *KV) skipHistory(
	ctx context.Context, c *request.Caller, o request.ReadOptions, changed func(request.View) (bool, error),
) (request.ReadOptions, error) {
	if o.Wait == 0 {
		return o, nil
	}
	if err := request.AcquireWorkerUnlessWrite(c); err != nil {
		return o, err
	}
	v, _, err := k.node.View(ctx, raftstore.ReadOptions{Consistency: raftstore.Stale})
	if err != nil {
		return o, err
	}
	defer v.Close()
	is, err := changed(request.ViewFor(ctx, c, v))
	if is {
		o.Wait = 0
	}
	o.After = max(o.After, v.Index())
	return o, err
}

// inHistory reports whether this node has all changes of the keys with a prefix after an index.
func (k *KV) inHistory(prefix []byte, index uint64) bool {
	return index >= k.node.History().Oldest(keys.KVKey(prefix))
}
