package backup

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/neogan74/konsul/internal/security/encryption"
	"github.com/neogan74/konsul/internal/snapshot"
	"github.com/neogan74/konsul/internal/testkit"
)

// longChain makes a full backup and increments, n files together, each with incompressible
// values of size bytes, at keys that interleave with those of the others.
func longChain(t testing.TB, keys *encryption.FileKeys, n, records, size int) (files []File, names []string) {
	t.Helper()
	dir := t.TempDir()
	rnd := rand.NewChaCha8([32]byte{1})
	value := make([]byte, size)
	for i := range n {
		name := filepath.Join(dir, fmt.Sprint(i))
		f, err := os.Create(name)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = f.Close() })
		h := snapshot.Header{ClusterID: "c", Index: uint64(i + 1), Since: uint64(i)}
		sealed := Seal(f, keys)
		w, err := snapshot.NewWriter(sealed, h)
		if err != nil {
			t.Fatal(err)
		}
		for k := range records {
			_, _ = rnd.Read(value)
			err := w.Write(snapshot.Record{Key: fmt.Appendf(nil, "%06d/%06d", k, i), Version: h.Index, Value: value})
			if err != nil {
				t.Fatal(err)
			}
		}
		_, err = w.Close()
		err = errors.Join(err, sealed.Close())
		if err != nil {
			t.Fatal(err)
		}
		files, names = append(files, f), append(names, name)
	}
	return files, names
}

func heap() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.GC()
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

func TestALongChainHasAllRecords(t *testing.T) {
	testkit.Long(t)
	readLongChains(t)
}

// A restore reads all files of a chain at once. It needs one block of 64 KiB for each file and
// little more, so that a chain of 1000 files does not exhaust the node's memory. For an encrypted
// file, package age keeps two more buffers of 64 KiB.
func BenchmarkMemoryOfALongChain(b *testing.B) { readLongChains(b) }

func readLongChains(t testing.TB) {
	t.Helper()
	readLongChain(t, nil, 100)
	readLongChain(t, fileKeys(t), 244)
}

func readLongChain(t testing.TB, keys *encryption.FileKeys, maxKiB int64) {
	t.Helper()
	const n = 100
	records := testkit.Size(50, 150)
	files, names := longChain(t, keys, n, records, 4096)
	chain, err := NewChain(t.Context(), keys, files, names, nil)
	if err != nil {
		t.Fatal(err)
	}
	before := heap()
	src, err := chain.Source(t.Context(), nil)
	if err != nil {
		t.Fatal(err)
	}
	for range n * records / 2 {
		if _, err := src.Next(); err != nil {
			t.Fatal(err)
		}
	}
	testkit.AtMost(t, "KiB for each file", (heap()-before)/n>>10, maxKiB)
	rest := 0
	for ; err == nil; rest++ {
		_, err = src.Next()
	}
	if !errors.Is(err, io.EOF) || rest-1 != n*records/2 {
		t.Errorf("%v after %d more records", err, rest-1)
	}
	testkit.AtMost(t, "KiB for each file that has ended", (heap()-before)/n>>10, 8)
	runtime.KeepAlive(src)
}

// The reading of a small file stops when it unpacks to more than the free space.
func TestABombIsNotUnpacked(t *testing.T) {
	var file bytes.Buffer
	w, err := snapshot.NewWriter(&file, snapshot.Header{Index: 1})
	if err != nil {
		t.Fatal(err)
	}
	for i := range 200 {
		err := w.Write(snapshot.Record{Key: fmt.Appendf(nil, "%03d", i), Value: make([]byte, 1<<20), Version: 1})
		if err != nil {
			t.Fatal(err)
		}
	}
	if _, err := w.Close(); err != nil {
		t.Fatal(err)
	}
	full, seen := errors.New("no free space"), uint64(0)
	_, err = NewChain(t.Context(), nil, []File{bytes.NewReader(file.Bytes())},
		[]string{"bomb"}, func(unpacked snapshot.Footer) error {
			n := unpacked.Bytes
			seen = n
			if n > 60<<20 {
				return full
			}
			return nil
		})
	if !errors.Is(err, full) || seen > 130<<20 {
		t.Errorf("a file of %d bytes was read up to %d: %v", file.Len(), seen, err)
	}
}
