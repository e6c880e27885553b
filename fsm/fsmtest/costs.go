package fsmtest

import (
	"fmt"

	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// Costs checks the stored costs of a registry, which entries only adjust, against its records. For
// the total and for each account it has the stored cost minus that of the records.
type Costs map[string]int64

// Add counts a record of any kind.
func (c Costs) Add(key, value []byte) error {
	if kind, _ := keys.KindOf(key); kind == keys.KindRegistry || kind == keys.KindAccount {
		var stored record.Registry
		err := keys.DecodeAt(key, value, &stored)
		c[string(key)] += stored.Bytes
		if err == nil && stored.Bytes == 0 {
			return fmt.Errorf("the stored cost %s is 0, but was not deleted", key)
		}
		return err
	}
	cost, err := keys.Cost(key, value)
	if cost > 0 {
		c[string(keys.RegistryKey())] -= cost
		c[string(keys.AccountOf(key))] -= cost
	}
	return err
}

// Check returns an error if a stored cost is wrong. Call it after the last record of a state.
func (c Costs) Check() error {
	for key, excess := range c {
		if excess != 0 {
			return fmt.Errorf("the stored cost %s differs from that of its records by %d", key, excess)
		}
	}
	return nil
}
