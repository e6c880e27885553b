package mvcc

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/neogan74/konsul/internal/failpoint"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/snapshot"
)

// SnapshotView is the state at one index, kept for streaming.
type SnapshotView struct {
	v *View
	// uncounted: the engine's counts may not be those of this index.
	uncounted bool
}

// Snapshot pins the state at index and returns at once; writes continue. Close it. Read the Counts
// for the header after the call: WriteTo corrects them only if they are not exact now.
func (db *DB) Snapshot(index uint64) (*SnapshotView, error) {
	v, err := db.RecentViewAt(index)
	if err != nil {
		return nil, err
	}
	return &SnapshotView{v, db.store.CountsPending()}, nil
}

// Index returns the pinned index.
func (s *SnapshotView) Index() uint64 { return s.v.Index() }

// Recount makes WriteTo count the keys and services by a scan, instead of trusting the header.
func (s *SnapshotView) Recount() { s.uncounted = true }

// Close releases the state. It may be called more than once.
func (s *SnapshotView) Close() { s.v.Close() }

// WriteTo streams the state to w, in key order. It sets h.Index. With h.Since it writes an
// increment; the error is a CompactedError if the history does not reach back to it. Nothing is
// durable on return. A record that cannot be read is an error.
func (s *SnapshotView) WriteTo(ctx context.Context, w io.Writer, h snapshot.Header) (f snapshot.Footer, err error) {
	if s.v.engine == nil {
		return f, ErrClosed
	}
	defer s.v.db.metrics.time(opSnapshot)(&err)
	h.Index = s.v.Index()
	if s.uncounted {
		c, err := s.v.CountAt()
		if err != nil {
			return f, fmt.Errorf("counting keys at %d: %w", h.Index, err)
		}
		h.Keys, h.Services = c.Keys, c.Services
	}
	write := s.v.writeAll
	switch {
	case h.Since == 0:
	case h.Since > h.Index:
		return f, &FutureIndexError{Newest: h.Index}
	case s.v.pinChanges(h.Since):
		defer s.v.engine.Unpin(h.Since)
		write = s.v.disk.WriteSince
	default:
		h.Scope = keys.KVPrefix
		write = s.v.writeFromHistory
	}
	sw, err := snapshot.NewWriter(w, h)
	if err != nil {
		return f, err
	}
	if err := write(ctx, h.Since, sw); err != nil {
		return f, fmt.Errorf("streaming state at %d: %w", h.Index, err)
	}
	return sw.Close()
}

func (v *View) writeAll(ctx context.Context, _ uint64, out *snapshot.Writer) error {
	return v.disk.Each(ctx, func(key, value []byte, version uint64) error {
		return out.Write(snapshot.Record{Key: key, Value: value, Version: version})
	})
}

// VerifyTables finds damage that a long scan of a stored prefix may have missed; see
// [store.Dir.VerifyTables].
func (v *View) VerifyTables(ctx context.Context, prefix []byte) error {
	if v.engine == nil {
		return ErrClosed
	}
	return v.engine.VerifyTables(ctx, prefix)
}

// Unverified is [store.Store.Unverified]. A Digest that can wait should wait until it is 0.
func (db *DB) Unverified() int64 { return db.store.Unverified() }

// ScanTime is [store.Store.ScanTime].
func (db *DB) ScanTime() time.Duration { return db.store.ScanTime() }

// Digest is SHA-256 over the state at index: for each record, in key order,
//
//	key length (4, BE) | key | version (8, BE) | value length (4, BE) | value
//
// Two nodes with the same state at index have the same digest, whatever their
// history, tables or options. The index must not be below the GC watermark.
func (db *DB) Digest(ctx context.Context, index uint64) (sum [32]byte, records uint64, err error) {
	defer db.metrics.time(opDigest)(&err)
	v, err := db.RecentViewAt(index)
	if errors.Is(err, ErrCompacted) {
		return sum, 0, fmt.Errorf("only a recent state has a digest, so use a newer index: %w", err)
	}
	if err != nil {
		return sum, 0, err
	}
	defer v.Close()
	failpoint.Hit("digest.scan")
	h := sha256.New()
	var buf []byte
	err = v.disk.Each(ctx, func(key, value []byte, version uint64) error {
		buf = binary.BigEndian.AppendUint32(buf[:0], uint32(len(key)))
		buf = append(buf, key...)
		buf = binary.BigEndian.AppendUint64(buf, version)
		buf = binary.BigEndian.AppendUint32(buf, uint32(len(value)))
		h.Write(buf)
		h.Write(value)
		records++
		return nil
	})
	if err != nil {
		return sum, 0, fmt.Errorf("digesting state at %d: %w", index, err)
	}
	h.Sum(sum[:0])
	return sum, records, nil
}
