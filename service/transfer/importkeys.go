package transfer

import (
	"bytes"
	"hash/maphash"

	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/service/apierror"
)

// Key validates a key, and passes it on if it is selected.
func (im *Importer) Key(k ExportedKey) error {
	if err := apierror.CheckKey("key", k.Key); err != nil {
		return err
	}
	switch {
	case im.seen.again(k.Key):
		return apierror.BadRequest("the document has this key twice: remove one of them")
	case keys.CheckTTL(k.TTL) != nil:
		return apierror.BadRequest("ttl is %v, must be 0 or %v to %v", k.TTL, keys.MinTTL, keys.MaxTTL)
	case len(k.Value) > keys.MaxValueLen:
		return apierror.TooLarge("value", keys.MaxValueLen)
	case !bytes.HasPrefix(k.Key, im.options.Prefix):
		return nil
	}
	im.matched = true
	return im.keys.Add(k.Key, k.Value, k.Flags, k.TTL)
}

// maxRemembered bounds the memory for finding repeated keys.
const maxRemembered = 1 << 18

// keysSeen finds repeated keys in a document: all among the first maxRemembered keys, and later
// only adjacent ones, as in a sorted document.
type keysSeen struct {
	seed   maphash.Seed
	hashes map[uint64]struct{}
	last   []byte
}

// again adds a key and reports whether it was there before.
func (k *keysSeen) again(key []byte) bool {
	if k.hashes == nil {
		k.seed, k.hashes = maphash.MakeSeed(), map[uint64]struct{}{}
	}
	if len(k.hashes) == maxRemembered {
		twice := bytes.Equal(k.last, key)
		k.last = append(k.last[:0], key...)
		return twice
	}
	h := maphash.Bytes(k.seed, key)
	_, twice := k.hashes[h]
	k.hashes[h] = struct{}{}
	return twice
}
