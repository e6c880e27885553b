package compare

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
)

const (
	// firstBulkKey keeps the data apart from the keys that clients write during a restore.
	firstBulkKey = 1_000_000_000
	// bulkSamples is the number of values that verify compares on each member.
	bulkSamples = 200
)

// bulkData is the data with which `bench bulk` loads a cluster.
type bulkData struct {
	dataset
	// name describes the values in the table.
	name  string
	bytes int
	// value always returns the same value for a key, which counts from 0.
	value func(key uint64) []byte
}

// newBulkData returns the fewest keys whose values have at least size bytes.
func newBulkData(name string, size int, value func(key uint64) []byte) bulkData {
	d := bulkData{first: firstBulkKey, name: name, value: value}
	for ; d.bytes < size; d.keys++ {
		d.bytes += len(value(d.keys))
	}
	return d
}

// seededValues returns a function that derives a random value from its key.
func seededValues(size int) func(key uint64) []byte {
	return func(key uint64) []byte {
		var seed [32]byte
		binary.LittleEndian.PutUint64(seed[:], key)
		return randomValue(rand.NewChaCha8(seed), size)
	}
}

// fileValues returns a function that assigns the files below dir to the keys in turn. It omits
// empty files.
func fileValues(dir string) (func(key uint64) []byte, error) {
	var files [][]byte
	err := filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return err
		}
		content, err := os.ReadFile(path)
		if len(content) > 0 {
			files = append(files, content)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	if len(files) == 0 {
		return nil, fmt.Errorf("%s has no file with content: choose another directory", dir)
	}
	return func(key uint64) []byte { return files[key%uint64(len(files))] }, nil
}

// samples returns keys at equal distances, from the first to the last.
func (d bulkData) samples() (keys []uint64) {
	for i := range uint64(bulkSamples) {
		keys = append(keys, i*(d.keys-1)/(bulkSamples-1))
	}
	return slices.Compact(keys)
}

// check returns an error unless the member at address has the value of a key.
func (d bulkData) check(ctx context.Context, s system, address string, key uint64) error {
	name := benchKey(int(d.first + key))
	value, err := s.read(ctx, address, name)
	if err != nil {
		return fmt.Errorf("reading %s from %s: %w", name, address, err)
	}
	if !bytes.Equal(value, d.value(key)) {
		return fmt.Errorf("%s does not have the loaded value of %s", address, name)
	}
	return nil
}

// await waits until each member serves the last key.
func (d bulkData) await(ctx context.Context, s system) error {
	for _, address := range s.members(0) {
		if err := s.ready(ctx, func() error { return d.check(ctx, s, address, d.keys-1) }); err != nil {
			return err
		}
	}
	return nil
}

// verify checks the samples on each member.
func (d bulkData) verify(ctx context.Context, s system) error {
	for _, address := range s.members(0) {
		for _, key := range d.samples() {
			if err := d.check(ctx, s, address, key); err != nil {
				return err
			}
		}
	}
	return nil
}
