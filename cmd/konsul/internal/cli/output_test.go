package cli

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit"
)

func TestOneLongCellDoesNotWidenEveryRow(t *testing.T) {
	long := strings.Repeat("tag,", 100)
	var out strings.Builder
	require.NoError(t, table(&out, [][]string{{"ID", "TAGS", "NODE"}, {"a", long, "n"}, {"bé", "x\ty", "n"}}))
	require.Equal(t, "ID  TAGS    NODE\na   "+long+"  n\nbé  \"x\\ty\"  n\n", out.String())
}

func TestATerminalShowsOrdinaryTextAndEscapesStrayCharacters(t *testing.T) {
	shown := func(text string) string {
		var out strings.Builder
		w := &escapingWriter{terminal: &out}
		for i := range len(text) {
			w.Write([]byte{text[i]})
		}
		require.Equal(t, escapeControls(text), out.String())
		return out.String()
	}
	for _, text := range testkit.OrdinaryTexts {
		require.Equal(t, text, shown(text))
	}
	require.Equal(t, `a\u200b\u200db é\u202e`, shown("a\u200b\u200db é\u202e"))
}
