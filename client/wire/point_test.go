package wire_test

import (
	"testing"

	"github.com/neogan74/konsul/client/wire"
)

func TestParsePoint(t *testing.T) {
	for text, want := range map[string]string{
		"42":                        "42",
		"2d":                        "48h0m0s",
		"2026-03-01T10:30:00+01:00": "2026-03-01T09:30:00Z",
		"2026-03-01 09:30:00 UTC":   "2026-03-01T09:30:00.999999Z",
		"2026-03-01 09:30:00.5 UTC": "2026-03-01T09:30:00.5Z",
		"2026-03-01 09:30:00":       "",
		"0d":                        "",
		"-1d":                       "",
		"999999d":                   "",
	} {
		p, err := wire.ParsePoint(text)
		if p.String() != want || (err != nil) != (want == "") {
			t.Errorf("ParsePoint(%q) = %q, %v; want %q", text, p, err, want)
		}
	}
}
