package wire

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestUndoCommandQuotesThePrefix(t *testing.T) {
	for prefix, want := range map[string]string{
		"":          `--all`,
		"app/a-1.b": `--prefix app/a-1.b`,
		"~/*":       `--prefix '~/*'`,
		"it's $(ü)": `--prefix 'it'\''s $(ü)'`,
		`\';id`:     `--prefix ''\\''\'';id'`,
		"a\n":       `--prefix $'a\012'`,
		"\xff1'\\":  `--prefix $'\3771\047\134'`,
	} {
		require.Equal(t, "konsul kv rollback "+want+" --to 6 --keep-after 9 --token-file 'a b'", UndoCommand(prefix, 7, 9, " --token-file 'a b'"))
	}
	require.Equal(t, "konsul kv undo 7 --token-file f", UndoCommand("a\x00", 7, 7, " --token-file f"))
	require.Equal(t, "POST /rollback?prefix=a%00&to=6&from=9", UndoCommand("a\x00", 7, 9, ""))
}
