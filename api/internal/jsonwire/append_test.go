package jsonwire

import (
	"bytes"
	"encoding/json"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/neogan74/konsul/client/wire"
)

// FuzzAppendString: what is written is byte for byte what encoding/json writes.
func FuzzAppendString(f *testing.F) {
	for _, s := range []string{"", "plain", "\x00\x1f\"\\/<>&", "é😀\u2028\u2029\u202a", "\x7f"} {
		f.Add(s)
	}
	for _, special := range []string{"\x00", "\x1f", `"`, `\`, "\u2028"} {
		for _, before := range []string{"", "1234567", "12345678 !#"} {
			f.Add(before + special + "12345678")
		}
	}
	f.Fuzz(func(t *testing.T, s string) {
		if !utf8.ValidString(s) {
			return
		}
		var want bytes.Buffer
		enc := json.NewEncoder(&want)
		enc.SetEscapeHTML(false)
		if err := enc.Encode(s); err != nil {
			t.Fatal(err)
		}
		got := append(AppendString(nil, s), '\n')
		if !bytes.Equal(got, want.Bytes()) {
			t.Fatalf("%q: wrote %s, encoding/json writes %s", s, got, want.Bytes())
		}
	})
}

func TestAppendTimeField(t *testing.T) {
	out := make([]byte, 0, 64)
	for _, nanos := range []int{0, 999, 1000, 120_000_000, 999_999_999} {
		at := time.Date(2026, 3, 1, 9, 30, 0, nanos, time.FixedZone("", 3600))
		allocations := testing.AllocsPerRun(10, func() { out = AppendTimeField(out[:0], ":", at) })
		if want := `:"` + wire.FormatTime(at) + `"`; string(out) != want || allocations > 0 {
			t.Errorf("got %s with %v allocations, want %s with none", out, allocations, want)
		}
	}
}

func BenchmarkAppend(b *testing.B) {
	out := make([]byte, 0, 1024)
	for name, part := range map[string]string{"plain": "0123456789abcdef", "json": `{"name":"value"}`} {
		value := bytes.Repeat([]byte(part), 16)
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				AppendText(out, value)
			}
		})
	}
	b.Run("time", func(b *testing.B) {
		now := time.Now()
		for b.Loop() {
			AppendTimeField(out, `,"time":`, now)
		}
	})
}
