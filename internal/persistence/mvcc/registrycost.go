package mvcc

import (
	"fmt"

	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// The sum of keys.Cost over all records is a record itself, and not one of the Counts, because
// entries depend on it: it must be exact at every index, also while the log is applied again.

// RegistryBytes returns the cost of the registry in a view, or before the entry of a Tx.
func RegistryBytes(state keys.Getter) (int64, error) {
	var r record.Registry
	_, err := keys.Read(state, keys.RegistryKey(), &r)
	return r.Bytes, err
}

// RegistryBytes returns the cost of the registry at the published index.
func (db *DB) RegistryBytes() (int64, error) {
	v, err := db.View()
	if err != nil {
		return 0, err
	}
	defer v.Close()
	return RegistryBytes(v)
}

// ChargeRegistry adds the effect of this entry's writes to the cost of the registry. Call it once,
// after the last write. It returns the new cost if the entry has increased it, and otherwise 0.
func (t *Tx) ChargeRegistry() (grownTo int64, err error) {
	var growth int64
	for _, c := range t.touched {
		if !keys.HasCost(c.key) {
			continue
		}
		if _, err := t.u.load(c); err != nil {
			return 0, err
		}
		old, err := t.u.complete(c.key, c.content)
		if err != nil {
			return 0, err
		}
		before, err := keys.Cost(c.key, old)
		if err != nil {
			return 0, fmt.Errorf("record %q: %w", c.key, err)
		}
		after, err := keys.Cost(c.key, c.next.value)
		if err != nil {
			return 0, fmt.Errorf("record %q: %w", c.key, err)
		}
		growth += after - before
	}
	if growth == 0 {
		return 0, nil
	}
	total, err := RegistryBytes(t)
	if err != nil {
		return 0, err
	}
	total += growth
	if total <= 0 {
		t.Delete(keys.RegistryKey())
		return 0, nil
	}
	value, err := keys.EncodeRecord(&record.Registry{Bytes: total})
	t.Set(keys.RegistryKey(), value)
	if growth < 0 {
		return 0, err
	}
	return total, err
}
