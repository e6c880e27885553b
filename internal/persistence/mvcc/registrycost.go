package mvcc

import (
	"fmt"
	"maps"
	"slices"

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

// Growth has the new costs after an entry that has made the registry grow, in bytes.
type Growth struct {
	Total int64
	// Service and Node are the costs of the largest service and the largest node that have grown;
	// 0 = none has.
	Service, Node int64
}

// ChargeRegistry adds the effect of this entry's writes to the cost of the registry and to the
// accounts of their owners. Call it once, after the last write. The result is zero unless the
// total has increased.
func (t *Tx) ChargeRegistry() (Growth, error) {
	changes, err := t.costChanges()
	if err != nil || len(changes) == 0 {
		return Growth{}, err
	}
	var grown Growth
	var sum int64
	for _, account := range slices.Sorted(maps.Keys(changes)) {
		change := changes[account]
		sum += change
		cost, err := t.addCost([]byte(account), change)
		switch {
		case err != nil:
			return Growth{}, err
		case change > 0 && account.OfNode():
			grown.Node = max(grown.Node, cost)
		case change > 0:
			grown.Service = max(grown.Service, cost)
		}
	}
	grown.Total, err = t.addCost(keys.RegistryKey(), sum)
	if sum <= 0 {
		return Growth{}, err
	}
	return grown, err
}

// costChanges returns by how much the entry changes each account. It allocates nothing for an entry
// outside the registry.
func (t *Tx) costChanges() (changes map[keys.Account]int64, err error) {
	for _, c := range t.touched {
		if !keys.HasCost(c.key) {
			continue
		}
		if _, err := t.u.load(c); err != nil {
			return nil, err
		}
		old, err := t.u.complete(c.key, c.content)
		if err != nil {
			return nil, err
		}
		before, err := keys.Cost(c.key, old)
		if err != nil {
			return nil, fmt.Errorf("record %q: %w", c.key, err)
		}
		after, err := keys.Cost(c.key, c.next.value)
		if err != nil {
			return nil, fmt.Errorf("record %q: %w", c.key, err)
		}
		if after == before {
			continue
		}
		if changes == nil {
			changes = make(map[keys.Account]int64)
		}
		changes[keys.AccountOf(c.key)] += after - before
	}
	return changes, nil
}

// addCost changes the cost under a stored key, and returns the new one. A cost of 0 has no record.
func (t *Tx) addCost(stored []byte, change int64) (int64, error) {
	var r record.Registry
	if _, err := keys.Read(t, stored, &r); err != nil || change == 0 {
		return r.Bytes, err
	}
	r.Bytes += change
	if r.Bytes <= 0 {
		t.Delete(stored)
		return 0, nil
	}
	value, err := keys.EncodeRecord(&r)
	t.Set(stored, value)
	return r.Bytes, err
}
