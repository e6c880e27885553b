//go:build e2e

package cluster

import (
	"fmt"
	"math/rand/v2"
	"os"
	"testing"
	"time"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

// A start must not read the data: neither the engine's files nor the newest snapshot. This
// test checks the bytes read; `bench restart` measures the time.
func TestAStartDoesNotReadTheData(t *testing.T) {
	testkit.Long(t)
	t.Run("tables", func(t *testing.T) { startWithoutReading(t, "engine/*/*.sst", 4000) })
	t.Run("blobs", func(t *testing.T) { startWithoutReading(t, blobFiles, 12_000) })
}

// startWithoutReading writes values of a size, which the engine stores in the files of pattern.
func startWithoutReading(t *testing.T, pattern string, size int) {
	t.Helper()
	c := harness.Start(t, harness.Options{Nodes: 1})
	n := c.Nodes[0]
	batches, perBatch := 300, 960_000/size // 288 MB
	r := rand.New(rand.NewPCG(1, 1))
	for i := range batches {
		items := make(map[string]string, perBatch)
		for j := range perBatch {
			items[fmt.Sprintf("bulk/%03d/%03d", i, j)] = letters(r, size)
		}
		a, err := n.Post(testkit.Context(t), "/batch/set", map[string]any{"items": items})
		if err == nil {
			err = a.Want(200)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	snapshotNow(t, n)
	n.Stop() // flushes the memtables
	total := int64(0)
	for _, path := range globbed(t, n, pattern) {
		total += fileSize(t, path)
	}
	if total < 250<<20 {
		t.Fatalf("the files have %d MB", total>>20)
	}
	begin := time.Now()
	n.Start()
	n.WaitReady(testkit.Timeout)
	took := time.Since(begin)
	unverified := int64(n.MustMetric("konsul_persistence_unverified_bytes"))
	read, err := harness.BytesRead(n.PID())
	if err != nil {
		t.Fatal(err)
	}
	// A start always reads the last segment of the log. Background work may have read more in
	// the meantime.
	if most := int64(100<<20) + total - unverified; unverified == 0 || read > most {
		t.Errorf("ready after %v, with %d of %d MB of files to verify: read %d MB, allowed %d",
			took, unverified>>20, total>>20, read>>20, most>>20)
	}
	t.Logf("ready after %v: read %d MB, there are %d MB in files", took, read>>20, total>>20)
	testkit.Eventually(t, "the files are verified", func() error {
		if left := n.MustMetric("konsul_persistence_unverified_bytes"); left > 0 {
			return fmt.Errorf("%.0f bytes are left", left)
		}
		return nil
	})
}

func letters(r *rand.Rand, n int) string {
	b := make([]byte, n)
	for i := range b {
		b[i] = 'a' + byte(r.UintN(26))
	}
	return string(b)
}

func fileSize(t *testing.T, path string) int64 {
	t.Helper()
	info, err := os.Stat(path)
	if err != nil {
		t.Fatal(err)
	}
	return info.Size()
}
