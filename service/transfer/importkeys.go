package transfer

import (
	"bytes"
	"hash/maphash"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/request"
)

// importChunkBytes bounds the keys and values of one log entry, with space for their encoding.
const importChunkBytes = command.MaxEntryBytes - 64*command.MaxOps

// keyChunk has the keys of the next log entry.
type keyChunk struct {
	ops   []*command.Op
	bytes int
}

// Key validates a key and copies it into the next chunk. It applies the chunk first if that is
// full.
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
	size := len(k.Key) + len(k.Value)
	if len(im.chunk.ops) == command.MaxOps || im.chunk.bytes+size > importChunkBytes {
		if err := im.flushKeys(); err != nil {
			return err
		}
	}
	im.chunk.bytes += size
	im.chunk.ops = append(im.chunk.ops, &command.Op{
		Kind: command.Op_SET, Key: bytes.Clone(k.Key), Value: bytes.Clone(k.Value), Flags: k.Flags, Ttl: int64(k.TTL),
	})
	return nil
}

// flushKeys applies the chunk as one entry.
func (im *Importer) flushKeys() error {
	ops := im.chunk.ops
	im.chunk = keyChunk{}
	if !im.keepsExisting() {
		_, err := im.applyKeys(ops)
		return err
	}
	mustNotExist := new(uint64)
	for _, op := range ops {
		op.Cas = mustNotExist
	}
	for { // repeats if another client creates a key between the read and the write
		var err error
		ops, err = im.absent(ops)
		if err != nil {
			return err
		}
		if res, err := im.applyKeys(ops); res.GetCode() != command.Result_CAS_CONFLICT {
			return err
		}
	}
}

// keepsExisting reports whether the import must not overwrite a record.
func (im *Importer) keepsExisting() bool {
	return im.options.OnConflict == wire.Skip || im.options.OnConflict == wire.FailOnConflict
}

func (im *Importer) applyKeys(ops []*command.Op) (*command.Result, error) {
	if len(ops) == 0 {
		return nil, nil
	}
	res, err := im.apply(&command.Txn{Then: ops})
	if err == nil {
		im.result.Keys += uint64(len(ops))
	}
	return res, err
}

// absent returns the operations whose keys do not exist. The others are skipped or are an error. A
// key that occurs twice exists the second time.
func (im *Importer) absent(ops []*command.Op) (absent []*command.Op, err error) {
	if len(ops) == 0 {
		return nil, nil
	}
	v, err := im.w.View()
	if err != nil {
		return nil, err
	}
	defer v.Close()
	earlier := make(map[string]bool, len(ops))
	for _, op := range ops {
		kv, err := request.OptionalKV(v, op.Key)
		switch {
		case err != nil:
			return nil, err
		case kv == nil && !earlier[string(op.Key)]:
			earlier[string(op.Key)] = true
			absent = append(absent, op)
		case im.options.OnConflict == wire.Skip:
			im.result.Skipped++
		default:
			e := apierror.New("exists", "key %q exists already, and on_conflict=fail", apierror.ClipName(op.Key))
			e.Key = op.Key
			return nil, e
		}
	}
	return absent, nil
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
