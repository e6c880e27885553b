package store

import (
	"bytes"
	"context"
	"encoding/binary"
	"time"

	"github.com/dgraph-io/badger/v4"

	"github.com/neogan74/konsul/internal/persistence/badgerfiles"
	"github.com/neogan74/konsul/internal/persistence/keys"
)

// rewriteKeyLen is the length of the keys that rewriteTables deletes: longer than a key may be, so
// that they cannot exist.
const rewriteKeyLen = keys.MaxStoredKeyLen + 16

// rewriteTables makes Badger rewrite tables that it would not rewrite by itself: a compaction reads
// a table only if something from a level above overlaps with it. So it writes above every table,
// and has the memtable flushed. It writes deletions of keys that cannot exist, at the GC watermark:
// no reader sees them, and the compaction drops them. (To write existing records again would be
// wrong: one that is deleted meanwhile could exist again.) flushed reports that everything written
// before is in tables.
func (d *Dir) rewriteTables(ctx context.Context, watermark uint64) (flushed bool, err error) {
	sentinel, err := d.nextSentinel()
	if err != nil {
		return false, err
	}
	w := tableRewriter{dir: d, watermark: watermark, firstKeys: d.firstKeys()}
	if err := w.pad(ctx); err != nil {
		return false, err
	}
	// Write once at each table's first key, and then the sentinel: when the memtable with the
	// sentinel is flushed, all earlier ones are too.
	if err := w.write(ctx, len(w.firstKeys), sentinel); err != nil {
		return false, err
	}
	if err := w.fillMemtable(ctx); err != nil {
		return false, err
	}
	return d.awaitFlush(ctx, sentinel)
}

// fillMemtable writes deletions until Badger begins the next memtable, and so flushes this one. On
// disk the next one is then almost empty, which holdWrites relies on.
func (w *tableRewriter) fillMemtable(ctx context.Context) error {
	// The last deletions are in the next memtable. They must not make Badger rewrite many tables
	// again, nor keep the name of a deleted key on the disk.
	w.firstKeys = [][]byte{[]byte(keys.SysPrefix)}
	filled, err := badgerfiles.ActiveLog(w.dir.path)
	if err != nil {
		return err
	}
	// Badger checks whether a memtable is full before it writes, so one more batch is needed.
	batches := w.dir.store.opts.Badger.MemTableSize/(rewriteBatch*rewriteKeyLen) + 2
	for range batches {
		if err := w.write(ctx, rewriteBatch, nil); err != nil {
			return err
		}
		active, err := badgerfiles.ActiveLog(w.dir.path)
		if err != nil || active != filled {
			return err
		}
	}
	return nil
}

// firstKeys returns keys at which writes overlap with every table: the first of each table below
// level zero.
func (d *Dir) firstKeys() (firstKeys [][]byte) {
	for _, t := range d.bdb.Tables() {
		left := badgerfiles.TableKey(t.Left)
		if t.Level > 0 && len(left) > 0 && !bytes.HasPrefix(left, []byte(keys.BadgerPrefix)) {
			firstKeys = append(firstKeys, left)
		}
	}
	if len(firstKeys) == 0 {
		firstKeys = append(firstKeys, []byte(keys.KVPrefix))
	}
	return firstKeys
}

// tableRewriter writes deletions at the keys of firstKeys, in a cycle.
type tableRewriter struct {
	dir       *Dir
	watermark uint64
	firstKeys [][]byte
	n         int
}

// rewriteBatch is the number of deletions that are written together.
const rewriteBatch = 32

// next returns the key of the next deletion. Badger also flushes a memtable whose log is full, so
// on disk the batches repeat their keys: they fill the log, and the table stays small.
func (w *tableRewriter) next() []byte {
	number := w.n
	if w.dir.path != "" {
		number %= rewriteBatch
	}
	key := make([]byte, rewriteKeyLen)
	copy(key, w.firstKeys[w.n%len(w.firstKeys)])
	binary.BigEndian.PutUint64(key[rewriteKeyLen-8:], uint64(number))
	w.n++
	return key
}

// write writes count deletions, and after them the deletion of last, if there is one.
func (w *tableRewriter) write(ctx context.Context, count int, last []byte) error {
	for end := w.n + count; w.n < end || last != nil; {
		chunk := min(end-w.n, rewriteBatch)
		keys := make([][]byte, 0, chunk+1)
		for range chunk {
			keys = append(keys, w.next())
		}
		if w.n == end && last != nil {
			keys, last = append(keys, last), nil
		}
		if err := w.delete(ctx, keys); err != nil {
			return err
		}
	}
	return nil
}

// delete writes the deletions of some keys of equal length, when the disk has space for them.
func (w *tableRewriter) delete(ctx context.Context, keys [][]byte) error {
	if err := w.dir.store.interrupted(ctx); err != nil {
		return err
	}
	size := len(keys) * (len(keys[0]) + perWrite)
	if err := w.dir.store.space.waitForDisk(w.dir, int64(size)); err != nil {
		return err
	}
	return w.dir.writeDeletions(keys, w.watermark)
}

// A sentinel is a deleted key like the others that sorts after all keys of the engine:
// sentinelPrefix, a number (8, BE), zeros. A table that has the sentinel with the highest number
// ends with it.
const sentinelPrefix = "\xff\xff\xff\xff"

// nextSentinel returns a sentinel above those of earlier compactions that still exist.
func (d *Dir) nextSentinel() ([]byte, error) {
	newest, err := d.newestSentinel()
	if err != nil {
		return nil, err
	}
	number := uint64(1)
	if newest != nil {
		number += binary.BigEndian.Uint64(newest[len(sentinelPrefix):])
	}
	sentinel := make([]byte, rewriteKeyLen)
	binary.BigEndian.PutUint64(sentinel[copy(sentinel, sentinelPrefix):], number)
	return sentinel, nil
}

// newestSentinel returns the highest sentinel in the engine, memtables included; nil if there is
// none.
func (d *Dir) newestSentinel() (sentinel []byte, err error) {
	view := d.bdb.NewTransactionAt(d.watermark.Load(), false)
	defer d.guard.Discard(view)
	it := d.iterate(view, badger.IteratorOptions{Prefix: []byte(sentinelPrefix), AllVersions: true})
	defer it.Close()
	for it.Rewind(); it.Valid(); it.Next() {
		sentinel = it.Item().KeyCopy(sentinel)
	}
	return sentinel, it.Err()
}

// flushed reports whether the memtable with sentinel, the highest, is a table by now. Badger has no
// call for that. If it is, the sentinel is in a table, or a compaction has dropped it already.
func (d *Dir) flushed(sentinel []byte) (bool, error) {
	newest, err := d.newestSentinel()
	if err != nil {
		return false, err
	}
	if !bytes.Equal(newest, sentinel) {
		return true, nil
	}
	for _, t := range d.bdb.Tables() {
		if bytes.Equal(badgerfiles.TableKey(t.Right), sentinel) {
			return true, nil
		}
	}
	return false, nil
}

const (
	flushPoll = 20 * time.Millisecond
	// flushTimeout bounds a flush under heavy writes, which follows the flushes of other memtables.
	flushTimeout = 15 * time.Second
)

// awaitFlush waits until the memtable with sentinel is flushed, or until the timeout.
func (d *Dir) awaitFlush(ctx context.Context, sentinel []byte) (bool, error) {
	for deadline := time.Now().Add(flushTimeout); ; {
		done, err := d.flushed(sentinel)
		if done || err != nil || time.Now().After(deadline) {
			return done, err
		}
		select {
		case <-time.After(flushPoll):
		case <-d.store.closing.Done():
			return false, ErrClosed
		case <-ctx.Done():
			return false, ctx.Err()
		}
	}
}
