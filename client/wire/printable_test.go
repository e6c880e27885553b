package wire_test

import (
	"testing"
	"unicode"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client/wire"
)

// The log and the history have messages and names that these classes have accepted.
func TestEveryGraphicCharacterIsPrintable(t *testing.T) {
	for r := range unicode.MaxRune + 1 {
		if unicode.IsGraphic(r) && wire.IsUnprintable(r) {
			t.Errorf("%U", r)
		}
	}
}

func TestPrintableRefusesWhatCouldForgeARow(t *testing.T) {
	for _, r := range "\x00\t\n\r\x1b\x7f\u0085\u009b\u2028\u2029\u202a\u202e\u2066\u2069\ufeff\ufff9" {
		require.False(t, wire.Printable("a"+string(r)), "%U", r)
	}
	require.False(t, wire.Printable("Zo\xeb"))
}
