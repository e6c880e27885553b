package store

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/pb"
	"github.com/dgraph-io/ristretto/v2/z"

	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/snapshot"
)

const (
	// loadChunk is how many bytes of records go to the StreamWriter at a time.
	loadChunk = 4 << 20
	// loadPending bounds the bytes that the StreamWriter has taken and not yet written: a few
	// chunks, the table that it fills, and up to 16 tables on their way to the disk.
	loadPending = 160 << 20
)

// ReplaceBytes returns approximately how much free space a Draft needs for the given
// number of records, whose keys and values have the given size in total.
func ReplaceBytes(records, bytes uint64) int64 {
	const most = 1 << 56 // no sum overflows
	bytes = min(bytes, most)
	size := int64(bytes + bytes/32 + 32*min(records, most/32))
	return size + min(size/4, loadPending) + 2*loadChunk
}

// Within ends src with ErrNoSpace before a Draft of its records needs more than space bytes.
func Within(src snapshot.Source, space int64) snapshot.Source {
	var records, bytes uint64
	return snapshot.Filter(src, func(r snapshot.Record) (bool, error) {
		records++
		bytes += uint64(len(r.Key) + len(r.Value))
		if ReplaceBytes(records, bytes) > space {
			return false, fmt.Errorf("%w: the new engine needs more than %d bytes", ErrNoSpace, space)
		}
		return true, nil
	})
}

// checkSpaceToLoad returns an error if the disk of dir may not have space for the pending tables:
// tables are written through memory maps, where a full disk is a SIGBUS.
func checkSpaceToLoad(dir string, loaded int64) error {
	if dir == "" {
		return nil
	}
	free, err := freeBytes(dir)
	if err != nil {
		return err
	}
	if need := min(loaded+loaded/4, loadPending) + 2*loadChunk; free < need {
		return fmt.Errorf("%w: %s has %d bytes left, restoring needs %d", ErrNoSpace, dir, free, need)
	}
	return nil
}

// load streams the records into the Dir of a Draft, at their own versions. They come in key order,
// so the StreamWriter can write finished tables straight to the lowest empty level: no log, no
// memtable, no compaction. Large records go to blobs, which it syncs.
func (d *Dir) load(ctx context.Context, sr snapshot.Source) error {
	sw := d.bdb.NewStreamWriter()
	defer sw.Cancel() // no effect after a Flush that succeeded
	if err := sw.PrepareIncremental(); err != nil {
		return err
	}
	loaded, err := d.feed(ctx, sw, sr)
	if err != nil && checkSpaceToLoad(d.path, loaded) != nil {
		return err
	}
	// Also after an error, if the disk has space: Cancel leaks the goroutines and the memory of the
	// last table.
	if err := errors.Join(err, sw.Flush()); err != nil {
		return err
	}
	return d.blobs.Sync()
}

// feed passes the records to sw, and returns the bytes of the full chunks that sw has taken.
func (d *Dir) feed(ctx context.Context, sw *badger.StreamWriter, sr snapshot.Source) (loaded int64, err error) {
	buf := z.NewBuffer(loadChunk+(1<<20), "persistence.load")
	defer func() { err = errors.Join(err, buf.Release()) }()
	blobBytes := 0 // since the last chunk
	for {
		r, err := sr.Next()
		if errors.Is(err, io.EOF) {
			break // the footer was verified
		}
		if err != nil {
			return loaded, err
		}
		if err := keys.CheckSize(r); err != nil {
			return loaded, err
		}
		kv := &pb.KV{Key: r.Key, Value: r.Value, Version: r.Version, StreamId: 1}
		if d.store.opts.Badger.NeedsBlob(len(r.Value)) {
			if err := d.blobs.Put(r.Key, r.Version, r.Value); err != nil {
				return loaded, err
			}
			kv.Value = stubOf(r.Key, r.Value, sr.Header().Format)
			kv.UserMeta = []byte{stubMeta}
			blobBytes += len(r.Value)
		}
		badger.KVToBuffer(kv, buf)
		if buf.LenNoPadding()+blobBytes < loadChunk {
			continue
		}
		blobBytes = 0
		size := int64(buf.LenNoPadding())
		if err := errors.Join(ctx.Err(), checkSpaceToLoad(d.path, loaded+size)); err != nil {
			return loaded, err
		}
		loaded += size
		if err := sw.Write(buf); err != nil {
			return loaded, err
		}
		buf.Reset()
	}
	if err := checkSpaceToLoad(d.path, loaded+int64(buf.LenNoPadding())); err != nil {
		return loaded, err
	}
	return loaded, sw.Write(buf)
}
