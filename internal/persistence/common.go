package persistence

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/persistence/registry"
)

// Common has the methods of Engine that are the same for every engine. An engine embeds it.
type Common struct {
	view  func() (*mvcc.View, error)
	apply func(...Op) error
	now   func() int64
}

// NewCommon returns the common methods of an engine. view returns its newest state; apply writes a
// checked batch together, and accepts an empty one; a service whose deadline is at or before now
// counts as expired. view and apply return mvcc.ErrClosed after Close.
func NewCommon(view func() (*mvcc.View, error), apply func(...Op) error, now func() int64) Common {
	return Common{view: view, apply: apply, now: now}
}

// Op is one write of a batch.
type Op struct {
	Key    string
	Value  []byte
	Delete bool
}

// checkOps checks a batch against the limits, before anything changes.
func checkOps(ops []Op) error {
	if len(ops) > keys.MaxOps {
		return fmt.Errorf("%w: %d, at most %d", keys.ErrTooManyOps, len(ops), keys.MaxOps)
	}
	size := 0
	for _, o := range ops {
		if err := keys.CheckKey([]byte(o.Key)); err != nil {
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

func (c *Common) write(ops ...Op) error {
	if err := checkOps(ops); err != nil {
		return err
	}
	return c.apply(ops...)
}

// Get implements Engine.
func (c *Common) Get(key string) ([]byte, error) {
	if err := keys.CheckKey([]byte(key)); err != nil {
		return nil, err
	}
	v, err := c.view()
	if err != nil {
		return nil, err
	}
	defer v.Close()
	kv, err := v.KV([]byte(key))
	if err != nil {
		return nil, err
	}
	return append([]byte{}, kv.Value...), nil // the caller may change its copy
}

// Set implements Engine.
func (c *Common) Set(key string, value []byte) error { return c.write(Op{Key: key, Value: value}) }

// Delete implements Engine.
func (c *Common) Delete(key string) error { return c.write(Op{Key: key, Delete: true}) }

// List implements Engine.
func (c *Common) List(prefix string) ([]string, error) {
	v, err := c.view()
	if err != nil {
		return nil, err
	}
	defer v.Close()
	names := []string{}
	err = v.ScanKeys(keys.KVKey([]byte(prefix)), nil, func(stored []byte) error {
		key, _ := keys.UserKey(stored)
		names = append(names, string(key))
		return nil
	})
	return names, err
}

// BatchSet implements Engine.
func (c *Common) BatchSet(items map[string][]byte) error {
	ops := make([]Op, 0, len(items))
	for key, value := range items {
		ops = append(ops, Op{Key: key, Value: value})
	}
	slices.SortFunc(ops, func(a, b Op) int { return cmp.Compare(a.Key, b.Key) }) // errors name the same key each time
	return c.write(ops...)
}

// BatchDelete implements Engine.
func (c *Common) BatchDelete(keys []string) error {
	ops := make([]Op, len(keys))
	for i, key := range keys {
		ops[i] = Op{Key: key, Delete: true}
	}
	return c.write(ops...)
}

// GetService implements Engine.
func (c *Common) GetService(name string) ([]byte, error) {
	if err := keys.CheckName(name); err != nil {
		return nil, fmt.Errorf("service: %w", err)
	}
	v, err := c.view()
	if err != nil {
		return nil, err
	}
	defer v.Close()
	return registry.Of(v).GetService(name, c.now())
}

// ListServices implements Engine.
func (c *Common) ListServices() ([]string, error) {
	v, err := c.view()
	if err != nil {
		return nil, err
	}
	defer v.Close()
	return registry.Of(v).ServiceNames(c.now())
}

// BeginTx implements Engine.
func (c *Common) BeginTx() (Transaction, error) {
	if err := c.apply(); err != nil {
		return nil, err
	}
	return &transaction{commit: c.write}, nil
}

// transaction implements Transaction over a function that applies a batch.
type transaction struct {
	commit func(...Op) error
	ops    []Op
	err    error // of the first refused write
	done   bool
}

// Set implements Transaction.
func (t *transaction) Set(key string, value []byte) error {
	return t.add(Op{Key: key, Value: slices.Clone(value)})
}

// Delete implements Transaction.
func (t *transaction) Delete(key string) error { return t.add(Op{Key: key, Delete: true}) }

func (t *transaction) add(o Op) error {
	if t.done {
		return ErrTxDone
	}
	err := checkOps([]Op{o})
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
	if t.err != nil { // the users' guide does not check the errors of Set and Delete
		return fmt.Errorf("nothing was committed: %w", t.err)
	}
	return t.commit(t.ops...)
}

// Rollback implements Transaction.
func (t *transaction) Rollback() error {
	t.done, t.ops = true, nil
	return nil
}
