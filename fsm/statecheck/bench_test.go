package statecheck_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"testing"

	"github.com/neogan74/konsul/fsm/statecheck"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/snapshot"
)

// BenchmarkRead reads a backup of 100,000 keys with 256 bytes each, alone and checked.
func BenchmarkRead(b *testing.B) {
	const n = 100_000
	var file bytes.Buffer
	w, err := snapshot.NewWriter(&file, snapshot.Header{Index: n, Keys: n})
	if err != nil {
		b.Fatal(err)
	}
	for i := range uint64(n) {
		value, err := keys.EncodeRecord(&record.KV{
			Value:       bytes.Repeat(fmt.Appendf(nil, "%08x", i*2654435761), 32),
			CreateIndex: i + 1,
			ModifyIndex: i + 1,
		})
		if err != nil {
			b.Fatal(err)
		}
		err = w.Write(snapshot.Record{Key: keys.KVKey(fmt.Appendf(nil, "%06d", i)), Value: value, Version: i + 1})
		if err != nil {
			b.Fatal(err)
		}
	}
	if _, err := w.Close(); err != nil {
		b.Fatal(err)
	}
	for name, check := range map[string]func(snapshot.Source) snapshot.Source{
		"alone": func(src snapshot.Source) snapshot.Source { return src }, "checked": statecheck.Backup,
	} {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				r, err := snapshot.NewReader(bytes.NewReader(file.Bytes()))
				for src := check(r); err == nil; {
					_, err = src.Next()
				}
				if !errors.Is(err, io.EOF) {
					b.Fatal(err)
				}
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/n, "ns/record")
		})
	}
}
