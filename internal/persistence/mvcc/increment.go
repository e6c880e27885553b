package mvcc

import (
	"bytes"
	"context"
	"slices"

	"github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/y"

	"github.com/neogan74/konsul/internal/persistence/badgerfiles"
	"github.com/neogan74/konsul/internal/snapshot"
)

// increment writes the newest version of every key that changed after an index. It reads the
// memtables and the tables with newer versions. It does not wait for the sweeper, which can take
// minutes: it also reads the old records that a range tombstone hides, and writes their deletions.
type increment struct {
	view   historyView
	since  uint64
	ranges *ranges
	// unswept are the stored prefixes that can have such records, in order.
	unswept []string
	out     *snapshot.Writer
	last    []byte // the highest key so far
}

// increment writes the changes after since, and then verifies the tables that they were read from.
func (v *View) increment(ctx context.Context, since uint64, out *snapshot.Writer) error {
	if since > v.index {
		return &FutureIndexError{Newest: v.index}
	}
	if err := v.engine.pinAt(since); err != nil {
		return err
	}
	defer v.engine.unpin(since)
	ranges := v.engine.ranges.Load() // load before the read; sweep.go says why
	in := increment{view: historyView{*v, v.index}, since: since, ranges: ranges, unswept: ranges.prefixes(since, v.index), out: out}
	if err := in.scan(ctx); err != nil {
		return err
	}
	return v.verify(func(dir string, key []byte) error {
		return badgerfiles.VerifyTablesExcept(ctx, dir, key, slices.DeleteFunc(v.engine.bdb.Tables(), in.reads))
	})
}

// scan merges the newer versions of all keys and all versions of the unswept prefixes, by key.
func (in *increment) scan(ctx context.Context) error {
	left := in.unswept
	// scanUnswept reads the remaining prefixes up to a key, or all of them for nil.
	scanUnswept := func(upTo []byte) error {
		for len(left) > 0 && (upTo == nil || left[0] <= string(upTo)) {
			if err := in.view.history(ctx, []byte(left[0]), in.last, 0, in.add); err != nil {
				return err
			}
			left = left[1:]
		}
		return nil
	}
	err := in.view.history(ctx, nil, nil, in.since, func(item *badger.Item) error {
		if err := scanUnswept(item.Key()); err != nil {
			return err
		}
		return in.add(item)
	})
	if err != nil {
		return err
	}
	return scanUnswept(nil)
}

// add writes the change of a key, if it has one. The newest version of a key comes first.
func (in *increment) add(item *badger.Item) error {
	if bytes.Compare(item.Key(), in.last) <= 0 {
		return nil
	}
	in.last = item.KeyCopy(in.last)
	r := snapshot.Record{Key: in.last, Version: item.Version(), Deleted: item.IsDeletedOrExpired()}
	if !r.Deleted && in.ranges.hides(r.Key, r.Version, in.view.upTo) {
		r.Version, r.Deleted = in.view.upTo, true
	}
	switch {
	case r.Version <= in.since:
		return nil
	case r.Deleted:
		return in.out.Write(r)
	}
	return in.view.engine.withRecord(item, func(value []byte) error {
		r.Value = value
		return in.out.Write(r)
	})
}

// reads reports whether scan opens a table. Badger also opens a table whose newest version equals
// since, and damage there can end the scan of a complete level. Tables of blobs do not count; see
// View.VerifyTables.
func (in *increment) reads(t badger.TableInfo) bool {
	if hasOnlyBlobs(t) {
		return false
	}
	first, last := y.ParseKey(t.Left), y.ParseKey(t.Right)
	return t.MaxVersion >= in.since || slices.ContainsFunc(in.unswept, func(prefix string) bool {
		return string(first[:min(len(first), len(prefix))]) <= prefix && prefix <= string(last)
	})
}
