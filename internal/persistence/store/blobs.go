package store

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/dgraph-io/badger/v4"

	"github.com/neogan74/konsul/internal/persistence/badgerfiles"
	"github.com/neogan74/konsul/internal/persistence/keys"
)

// Badger puts all versions of a key into one table, and builds that table in memory. So each
// version of a large record is stored under a key of its own, as a blob, and the record's key has
// only a stub. The entry that replaces or deletes the record also deletes its blob:
//
//	index  kv:a       blobKey(kv:a, 5)  blobKey(kv:a, 8)
//	5      stub       record
//	8      stub       tombstone         record
//	9      tombstone                    tombstone
//
// Badger then drops a blob under the same condition as its stub. See "Large records" in DESIGN.md.
const (
	// maxInline is the largest record that is written under its own key, in bytes. It must not
	// depend on the node's options or load: if a replay decided otherwise, it would overwrite a
	// stub, and nothing would delete the blob.
	maxInline = 4 << 10
	// stubMeta is Badger's user metadata of a stub. A stub's value is the record's length (4, BE).
	stubMeta = 1
)

// afterBlobs is the lowest key that is not a blob's.
var afterBlobs = keys.PrefixEnd([]byte(keys.BlobPrefix))

// blobKey returns the key of the blob for one version of a record. Blobs are in the order of their
// records, so that scans read them sequentially. The versions of one record are scattered: Badger
// drops garbage only from tables that new writes overlap with, and ascending keys would never
// return to the old tables.
func blobKey(key []byte, version uint64) []byte {
	const scatter = 0x9e3779b97f4a7c15 // odd, so different versions have different products
	b := make([]byte, 0, len(keys.BlobPrefix)+len(key)+8)
	b = append(b, keys.BlobPrefix...)
	b = append(b, key...)
	return binary.BigEndian.AppendUint64(b, version*scatter)
}

// NeedsBlob reports whether a record of size bytes is written as a blob.
func NeedsBlob(key []byte, size int) bool {
	return size > maxInline && !keys.IsIndexEntry(key)
}

// newStub returns the stub of a record.
func newStub(key, record []byte) *badger.Entry {
	return &badger.Entry{Key: key, Value: binary.BigEndian.AppendUint32(nil, uint32(len(record))), UserMeta: stubMeta}
}

func isStub(item *badger.Item) bool { return item.UserMeta() == stubMeta }

// hasOnlyBlobs reports whether all keys of a table are those of blobs.
func hasOnlyBlobs(t badger.TableInfo) bool { return bytes.HasPrefix(t.Right, []byte(keys.BlobPrefix)) }

// readBlob returns a copy of the record that a stub stands for. The stub must be visible at an
// index at or above the GC watermark.
func (d *Dir) readBlob(key []byte, version uint64) ([]byte, error) {
	view := d.bdb.NewTransactionAt(version, false)
	defer d.guard.Discard(view)
	blob, err := d.guard.Get(view, blobKey(key, version))
	if errors.Is(err, badger.ErrKeyNotFound) {
		return nil, d.guard.Report(fmt.Errorf("%w: %s: a large record of index %d is missing", ErrCorrupt, d.path, version))
	}
	return blob.Value, err
}

// withRecord calls fn with the record of an item, which is valid during the call. Use it instead of
// item.Value, which may return a stub.
func (d *Dir) withRecord(item *badger.Item, fn func(record []byte) error) error {
	if !isStub(item) {
		return item.Value(fn)
	}
	record, err := d.readBlob(item.Key(), item.Version())
	if err != nil {
		return err
	}
	return fn(record)
}

// recordSize returns the bytes of an item's key and record, without reading a blob.
func recordSize(item *badger.Item) int64 {
	size := item.EstimatedSize()
	if isStub(item) {
		// Value can fail only for the value log, which is empty.
		_ = item.Value(func(stub []byte) error {
			size = item.KeySize() + int64(binary.BigEndian.Uint32(stub))
			return nil
		})
	}
	return size
}

// blobTables returns the tables that have only blobs.
func (d *Dir) blobTables() []badger.TableInfo {
	return slices.DeleteFunc(d.bdb.Tables(), func(t badger.TableInfo) bool { return !hasOnlyBlobs(t) })
}

// neededBlobBytes returns the size of the blobs of the states since the watermark. It reads all
// versions of all keys, but no blob.
func (d *Dir) neededBlobBytes(ctx context.Context) (size int64, err error) {
	watermark := d.watermark.Load()
	view := d.bdb.NewTransactionAt(d.published.Load(), false)
	defer d.guard.Discard(view)
	it := d.iterate(view, badger.IteratorOptions{AllVersions: true})
	defer it.Close()
	var finished []byte // the key whose remaining versions are garbage
	for it.Rewind(); it.Valid(); it.Next() {
		if err := d.store.interrupted(ctx); err != nil {
			return 0, err
		}
		item := it.Item()
		if bytes.Equal(item.Key(), finished) {
			continue
		}
		if isStub(item) {
			size += recordSize(item) + item.KeySize() // the blob and its tombstone
		}
		if item.Version() <= watermark {
			finished = item.KeyCopy(finished)
		}
	}
	return size, it.Err()
}

// hasBlobGarbage reports whether old blobs alone are worth a compaction. They are counted in bytes,
// because a thousand of them can be larger than a million other versions.
func (d *Dir) hasBlobGarbage() bool {
	stored, _ := d.stored()
	blobs, _ := sumTables(d.blobTables())
	worth := func(garbage int64) bool { return garbage > (stored-garbage)/4 && garbage > garbageBytes }
	if !worth(blobs) {
		return false // saves the scan
	}
	// An error means that the engine is closing, or has damage that the guard has reported.
	needed, err := d.neededBlobBytes(d.store.closing)
	return err == nil && worth(blobs-needed)
}

// DropOldBlobs is for an engine that is too busy for Compact. Badger's own compactions do not reach
// the blobs of a record that is no longer written, which may be larger than all other data. So
// DropOldBlobs writes a deletion above each table of blobs. Later writes push the deletions down
// through the levels, and Badger rewrites the tables on their way. It does nothing if old blobs are
// few.
func (d *Dir) DropOldBlobs(ctx context.Context) error {
	if !d.hasBlobGarbage() {
		return nil
	}
	tables := d.blobTables()
	if d.path != "" {
		free, err := freeBytes(d.path)
		if err != nil {
			return err
		}
		size, _ := sumTables(tables) // one compaction may rewrite all of them
		if need := d.store.opts.Badger.Headroom() + size; free < need {
			return fmt.Errorf("%w: %s has %d bytes left, a compaction needs %d", ErrNoSpace, d.path, free, need)
		}
	}
	w := tableRewriter{dir: d, watermark: d.watermark.Load()}
	if w.watermark == 0 {
		return nil // nothing may be dropped yet
	}
	for _, t := range tables {
		w.firstKeys = append(w.firstKeys, badgerfiles.TableKey(t.Left))
	}
	return w.write(ctx, len(w.firstKeys), nil)
}
