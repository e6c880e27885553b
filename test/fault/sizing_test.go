//go:build e2e

package fault

import (
	"crypto/rand"
	"fmt"
	mathrand "math/rand/v2"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

// BenchmarkTheSizingRule gives a node the disk that docs/sizing.md recommends for its data,
// and writes each key three times at full speed. The node must accept every write and postpone no
// snapshot. Old versions can cause the warning about the disk, which must end without an operator.
func BenchmarkTheSizingRule(b *testing.B) {
	b.Run("random", func(b *testing.B) { writeOnASizedDisk(b, 6, func(value []byte) { rand.Read(value) }) })
	b.Run("text", func(b *testing.B) { writeOnASizedDisk(b, 5, textSource()) })
}

// writeOnASizedDisk uses a disk of 1 GiB plus a multiple of the data. fill provides the next value.
func writeOnASizedDisk(b *testing.B, multiple int, fill func(value []byte)) {
	b.Helper()
	dataMiB := testkit.Size(256, 2048)
	batches := dataMiB << 20 / (sizingValueLen * sizingBatchLen)
	d := newDisk(b, "xfs", 1024+multiple*dataMiB)
	c := harness.Start(b, harness.Options{DataDir: func(int) string { return filepath.Join(d.mount, "data") }})
	n := c.Nodes[0]
	api, err := client.New(client.Config{Addresses: []string{n.Addr}, Timeout: -1, RetryTimeout: -1})
	must(b, err)
	defer api.CloseIdleConnections()

	var samples, warnings float64
	peaks := peakDiskUse(c, func() {
		// In a random order, each blob file becomes garbage only in part.
		order := slices.Concat(mathrand.Perm(batches), mathrand.Perm(batches), mathrand.Perm(batches))
		for i, number := range order {
			_, err := api.BatchSet(b.Context(), newSizingBatch(number, fill))
			must(b, err)
			if i%64 != 0 {
				continue
			}
			samples++
			if diskWarning(healthOf(b, n)) != "" {
				warnings++
			}
		}
	})
	require.NotContains(b, n.Log(16<<20), "snapshots are postponed")
	testkit.Until(b, "the warning to end", func() bool { return diskWarning(healthOf(b, n)) == "" })
	b.ReportMetric(float64(peaks[0])/float64(dataMiB), "peak/data")
	b.ReportMetric(100*warnings/samples, "%warned")
}

const (
	sizingValueLen = 16 << 10
	sizingBatchLen = 16
)

func newSizingBatch(number int, fill func(value []byte)) map[string][]byte {
	batch := map[string][]byte{}
	for key := range sizingBatchLen {
		value := make([]byte, sizingValueLen)
		fill(value)
		batch[fmt.Sprintf("app/%d/%d", number, key)] = value
	}
	return batch
}

// textSource returns a function that fills a value with a random part of a generated text. As in
// prose, a few of its words are frequent and most are rare, so it compresses about as well.
func textSource() func(value []byte) {
	const letters = "eeeetttaaooiinnsshrrdlcumwfgypb"
	random := mathrand.New(mathrand.NewPCG(1, 2))
	words := make([][]byte, 3000)
	for i := range words {
		for range 3 + random.IntN(7) {
			words[i] = append(words[i], letters[random.IntN(len(letters))])
		}
	}
	rank := mathrand.NewZipf(random, 1.05, 3, uint64(len(words)-1))
	var text []byte
	for len(text) < 1<<20 {
		text = append(append(text, words[rank.Uint64()]...), ' ')
	}
	return func(value []byte) { copy(value, text[mathrand.IntN(len(text)-len(value)):]) }
}
