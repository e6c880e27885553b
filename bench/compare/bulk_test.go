package compare

import (
	"context"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

func TestBulkLoadsJoinsAndRestoresASmallCluster(t *testing.T) {
	testkit.Long(t) // it needs the program
	if runtime.GOOS != "linux" {
		t.Skip("the benchmark needs /proc and several loopback addresses")
	}
	var b strings.Builder
	require.NoError(t, runBulk(t.Context(), &b, []string{
		"-konsul", harness.Binary(t, harness.Plain), "-dir", t.TempDir(), "-systems", "konsul", "-megabytes", "1",
		"-value-sizes", "16384", "-idle", "0", "-parts", "disk,join,online,offline",
	}, nil))
	for _, row := range bulkRows[3:] {
		require.Contains(t, b.String(), "| "+row.title+" | 16 KiB | ")
	}
	require.NotRegexp(t, `MiB \| 16 KiB \| 0 `, b.String(), "the memory was sampled")
}

func TestTheBulkTableSaysWhetherEachGoalHolds(t *testing.T) {
	var table bulkTable
	add := func(row bulkRow, values string, konsul, etcd float64) {
		table.add(row, values, "konsul", konsul)
		table.add(row, values, "etcd", etcd)
	}
	add(rowJoinMemory, "1 KiB", 1100, 2200)
	add(rowJoin, "1 KiB", 3, 2)
	add(rowDisk, "1 KiB", 2, 2)
	add(rowWritten, "1 KiB", 21, 7)
	add(rowJoin, "16 KiB", 4, 2)
	add(rowSustained, "16 KiB", 2000, 1000)
	table.add(rowOffline, "1 KiB", "konsul", 1)
	var b strings.Builder
	table.write(&b, []string{"konsul", "etcd"})
	require.Equal(t, `| | values | konsul | etcd | konsul / etcd | goal | holds |
|---|--:|--:|--:|--:|---|---|
| sustained puts a second | 16 KiB | 2000 | 1000 | **2.00** | at least 1 | yes |
| bytes written for each byte of data | 1 KiB | 21.0 | 7.0 | **3.00** |  |  |
| disk at rest, times the data | 1 KiB | 2.00 | 2.00 | **1.00** | below 1 | **no** |
| a new member is ready, s | 1 KiB | 3.00 | 2.00 | **1.50** | at most 1.5 | yes |
| a new member is ready, s | 16 KiB | 4.00 | 2.00 | **2.00** | at most 1.5 | **no** |
| offline restore, s | 1 KiB | 1.00 | failed |  | at most 1.3 |  |
| memory of the join, MiB | 1 KiB | 1100 | 2200 | **0.50** | at most 1024 MiB | **no** |
`, b.String())
}

// storedValues are two members that have these values.
type storedValues struct {
	system
	values map[string]map[string][]byte
}

func (storedValues) members(int) []string { return []string{"a", "b"} }

func (s storedValues) read(_ context.Context, address, key string) ([]byte, error) {
	return s.values[address][key], nil
}

func TestAWrongValueOnOneMemberFailsTheVerification(t *testing.T) {
	d := newBulkData("", 10_000, seededValues(10))
	s := storedValues{values: map[string]map[string][]byte{"a": {}, "b": {}}}
	for _, values := range s.values {
		for key := range d.keys {
			values[benchKey(int(d.first+key))] = d.value(key)
		}
	}
	require.NoError(t, d.verify(t.Context(), s))
	s.values["b"]["bench/1000000999"] = d.value(0)
	require.EqualError(t, d.verify(t.Context(), s), "b does not have the loaded value of bench/1000000999")
}

func TestTheOptionsOfBulk(t *testing.T) {
	r, err := parseBulk([]string{"-megabytes", "1", "-before", "old"})
	require.NoError(t, err)
	require.Equal(t, []string{"konsul", "konsul-before", "etcd"}, r.systems)
	for option, value := range map[string]string{
		"-parts": "x", "-systems": "konsul-before", "-megabytes": "0", "-value-sizes": "0", "-files": t.TempDir(),
	} {
		_, err := parseBulk([]string{option, value})
		require.Error(t, err, option)
	}
}
