package engineapi

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
)

func setOp(key string, value []byte) *command.Op {
	return &command.Op{Kind: command.Op_SET, Key: []byte(key), Value: value}
}

func deleteOp(key string) *command.Op { return &command.Op{Kind: command.Op_DELETE, Key: []byte(key)} }

// checkOps checks a batch against the limits, before anything changes.
func checkOps(ops ...*command.Op) error {
	if len(ops) > keys.MaxOps {
		return fmt.Errorf("%w: %d, at most %d", keys.ErrTooManyOps, len(ops), keys.MaxOps)
	}
	size := 0
	for _, o := range ops {
		if err := keys.CheckKey(o.Key); err != nil {
			return err
		}
		if err := keys.CheckValue(o.Value); err != nil {
			return fmt.Errorf("key %q: %w", o.Key, err)
		}
		size += len(o.Key) + len(o.Value)
	}
	if size > keys.MaxEntryBytes {
		return fmt.Errorf("%w: %d bytes, at most %d", keys.ErrEntryTooLarge, size, keys.MaxEntryBytes)
	}
	return nil
}

// write proposes ops as one entry.
func (e *Engine) write(ops ...*command.Op) error {
	if err := checkOps(ops...); err != nil {
		return err
	}
	if len(ops) == 0 && !e.isClosed() {
		return nil
	}
	return e.propose(&command.Txn{Then: ops})
}

// Get implements persistence.Engine.
func (e *Engine) Get(key string) ([]byte, error) {
	if err := keys.CheckKey([]byte(key)); err != nil {
		return nil, err
	}
	return e.read(func(v *mvcc.View) ([]byte, error) {
		kv, err := v.KV([]byte(key))
		if err != nil {
			return nil, err
		}
		return append([]byte{}, kv.Value...), nil // the caller may change its copy
	})
}

// Set implements persistence.Engine.
func (e *Engine) Set(key string, value []byte) error { return e.write(setOp(key, value)) }

// Delete implements persistence.Engine.
func (e *Engine) Delete(key string) error { return e.write(deleteOp(key)) }

// List implements persistence.Engine.
func (e *Engine) List(prefix string) ([]string, error) {
	return e.read(func(v *mvcc.View) ([]string, error) {
		names := []string{}
		err := v.ScanKeys(keys.KVKey([]byte(prefix)), nil, func(stored []byte) error {
			key, _ := keys.UserKey(stored)
			names = append(names, string(key))
			return nil
		})
		return names, err
	})
}

// BatchSet implements persistence.Engine.
func (e *Engine) BatchSet(items map[string][]byte) error {
	ops := make([]*command.Op, 0, len(items))
	for _, key := range slices.Sorted(maps.Keys(items)) { // errors name the same key each time
		ops = append(ops, setOp(key, items[key]))
	}
	return e.write(ops...)
}

// BatchDelete implements persistence.Engine.
func (e *Engine) BatchDelete(keys []string) error {
	ops := make([]*command.Op, len(keys))
	for i, key := range keys {
		ops[i] = deleteOp(key)
	}
	return e.write(ops...)
}

// Transaction is persistence.Transaction. Both are aliases of an unnamed interface, so they are the
// same type, although this package cannot import that one.
type Transaction = interface {
	Set(key string, value []byte) error
	Delete(key string) error
	Commit() error
	Rollback() error
}

// BeginTx implements persistence.Engine.
func (e *Engine) BeginTx() (Transaction, error) {
	if e.isClosed() {
		return nil, mvcc.ErrClosed
	}
	return &transaction{engine: e}, nil
}

// transaction collects the operations of one entry.
type transaction struct {
	engine *Engine
	ops    []*command.Op
	err    error // of the first refused write
	done   bool
}

// Set implements Transaction.
func (t *transaction) Set(key string, value []byte) error {
	return t.add(setOp(key, slices.Clone(value)))
}

// Delete implements Transaction.
func (t *transaction) Delete(key string) error { return t.add(deleteOp(key)) }

func (t *transaction) add(o *command.Op) error {
	if t.done {
		return ErrTxDone
	}
	err := checkOps(o)
	if len(t.ops) == keys.MaxOps {
		err = fmt.Errorf("%w: at most %d", keys.ErrTooManyOps, keys.MaxOps)
	}
	if err != nil {
		t.err = cmp.Or(t.err, err)
		return err
	}
	t.ops = append(t.ops, o)
	return nil
}

// Commit implements Transaction.
func (t *transaction) Commit() error {
	if t.done {
		return ErrTxDone
	}
	t.done = true
	if t.err != nil { // the caller may have ignored an error of Set or Delete
		return fmt.Errorf("nothing was committed: %w", t.err)
	}
	return t.engine.write(t.ops...)
}

// Rollback implements Transaction.
func (t *transaction) Rollback() error {
	t.done, t.ops = true, nil
	return nil
}
