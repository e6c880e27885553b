package fsm

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"sort"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
)

// CountDeleted fills in how many keys each deletion by prefix of a transaction has removed, if
// the result does not say it. It reads the keys as they were before the entry, in one pass.
//
// After an error the results stay Uncounted, and have the keys that it has found so far. Errors: of
// ctx, *mvcc.CompactedError if the history does not reach back to that index, and those of the
// engine.
func (f *FSM) CountDeleted(ctx context.Context, txn *command.Txn, res *command.Result) error {
	if !slices.ContainsFunc(res.Results, (*command.OpResult).GetUncounted) {
		return nil
	}
	ops := txn.Then
	if !res.Succeeded {
		ops = txn.Else
	}
	if len(ops) != len(res.Results) {
		return fmt.Errorf("%d results for %d operations", len(res.Results), len(ops))
	}
	before := res.Index - 1
	if err := f.db.WaitPublished(ctx, before); err != nil {
		return err
	}
	view, err := f.db.ViewAt(before)
	if err != nil {
		return fmt.Errorf("counting deleted keys: %w", err)
	}
	defer view.Close()
	d := deletions{results: res.Results, named: map[string]int{}}
	d.countOwnWrites(ops)
	if err := d.countBefore(ctx, view); err != nil {
		return err
	}
	for _, result := range res.Results {
		result.Uncounted = false
	}
	return nil
}

// deletions determines which operation of a transaction has deleted which keys.
type deletions struct {
	results []*command.OpResult
	// named says which operation was the first to name a key.
	named map[string]int
	// prefixes are in byte order.
	prefixes []deletedPrefix
}

type deletedPrefix struct {
	prefix []byte
	// first is the first operation that deleted this prefix or a prefix of it. shorter is the
	// position of the longest other prefix that this one starts with; -1 = none.
	first, shorter int
}

// countOwnWrites counts the deleted keys that the transaction itself had written before.
func (d *deletions) countOwnWrites(ops []*command.Op) {
	alive := map[string]bool{}
	for i, op := range ops {
		switch op.Kind {
		case command.Op_SET, command.Op_ACQUIRE, command.Op_RELEASE, command.Op_ADD, command.Op_DELETE:
			if _, known := d.named[string(op.Key)]; !known {
				d.named[string(op.Key)] = i
			}
			alive[string(op.Key)] = op.Kind != command.Op_DELETE
		case command.Op_DELETE_PREFIX:
			d.results[i].Deleted = 0
			d.prefixes = append(d.prefixes, deletedPrefix{prefix: op.Key, first: i})
			for key, exists := range alive {
				if exists && bytes.HasPrefix([]byte(key), op.Key) {
					alive[key] = false
					d.results[i].Deleted++
				}
			}
		}
	}
	slices.SortStableFunc(d.prefixes, func(a, b deletedPrefix) int { return bytes.Compare(a.prefix, b.prefix) })
	for i := range d.prefixes {
		p := &d.prefixes[i]
		p.shorter = d.longest(p.prefix, i-1)
		if p.shorter >= 0 {
			p.first = min(p.first, d.prefixes[p.shorter].first)
		}
	}
}

// longest returns the position of the longest deleted prefix of key, searching from at
// downwards; -1 if there is none.
func (d *deletions) longest(key []byte, at int) int {
	for at >= 0 && !bytes.HasPrefix(key, d.prefixes[at].prefix) {
		at = d.prefixes[at].shorter
	}
	return at
}

// countBefore counts the keys that were there before the transaction.
func (d *deletions) countBefore(ctx context.Context, view *mvcc.View) error {
	for _, p := range d.prefixes {
		if p.shorter >= 0 {
			continue // counted with the shorter one
		}
		n := 0
		err := view.ScanKeys(keys.KVKey(p.prefix), nil, func(stored []byte) error {
			n++
			if n%1024 == 0 && ctx.Err() != nil {
				return ctx.Err()
			}
			key, _ := keys.UserKey(stored)
			after := sort.Search(len(d.prefixes), func(i int) bool {
				return bytes.Compare(d.prefixes[i].prefix, key) > 0
			})
			by := d.prefixes[d.longest(key, after-1)].first
			// If an earlier operation wrote or deleted the key, countOwnWrites has handled it.
			if named, known := d.named[string(key)]; !known || named > by {
				d.results[by].Deleted++
			}
			return nil
		})
		if err != nil {
			return fmt.Errorf("counting deleted keys: %w", err)
		}
	}
	return nil
}
