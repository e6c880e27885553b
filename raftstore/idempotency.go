package raftstore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
)

// readAgain completes the result for a repeated idempotency key with the values that the first
// result had. They are not stored with it, but they are in the history.
func (w *writer) readAgain(ctx context.Context, m proto.Message, res *command.Result) error {
	txn, ok := m.(*command.Txn)
	if !ok {
		return fmt.Errorf("%w: the result of %T lacks values", ErrOutcomeUnknown, m)
	}
	err := w.reader.waitApplied(ctx, res.Index)
	if err == nil {
		err = w.readValues(txn.Branch(res), res)
	}
	var compacted *mvcc.CompactedError
	switch {
	case err == nil:
		res.WithoutValues = false
		return nil
	case errors.As(err, &compacted):
		return fmt.Errorf("the command was applied at index %d and is not applied again; the values that it returned "+
			"are not in this node's history any more, read the keys instead: %w", res.Index, err)
	}
	return Unknown(fmt.Errorf("the command was applied at index %d, "+
		"but the values that it returned cannot be read now: %w", res.Index, err))
}

// readValues reads the values that the GETs of an applied transaction returned. Each comes from an
// earlier operation of the transaction, or else from the state before it.
func (w *writer) readValues(ops []*command.Op, res *command.Result) error {
	view, err := w.db.ViewAt(res.Index - 1)
	if err != nil {
		return err
	}
	defer view.Close()
	for i, out := range res.Results {
		if i >= len(ops) || ops[i].Kind != command.Op_GET || !out.Found {
			continue
		}
		if value, written := writtenBefore(ops[:i], res.Results, ops[i].Key); written {
			out.Value = value
			continue
		}
		kv, err := view.KV(ops[i].Key)
		if err != nil {
			return err
		}
		out.Value = kv.Value
	}
	return nil
}

// writtenBefore is the value that the last of some operations wrote to a key.
func writtenBefore(ops []*command.Op, results []*command.OpResult, key []byte) (value []byte, written bool) {
	for i, op := range slices.Backward(ops) {
		if op.Kind == command.Op_ADD && bytes.Equal(op.Key, key) {
			return strconv.AppendInt(nil, results[i].Sum, 10), true
		}
		writes := op.Kind == command.Op_SET || op.Kind == command.Op_ACQUIRE ||
			(op.Kind == command.Op_RELEASE && op.HasValue)
		if writes && bytes.Equal(op.Key, key) {
			return op.Value, true
		}
	}
	return nil, false
}
