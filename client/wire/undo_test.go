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
		require.Equal(t, "konsul kv rollback "+want+" --to 6 --keep-after 9 --token-file 'a b'",
			UndoAllCommand(prefix, []uint64{7, 8, 9}, " --token-file 'a b'"))
	}
	require.Equal(t, "konsul kv undo 7 --token-file f", UndoAllCommand("a", []uint64{7}, " --token-file f"))
	require.Equal(t, "konsul kv undo 8 && konsul kv undo 7", UndoAllCommand("a\x00", []uint64{7, 8}, ""))
}

func TestUndoCommandSkipsTheIndexesOfOthers(t *testing.T) {
	require.Equal(t, "konsul kv undo 9 -f && konsul kv undo 7 -f", UndoAllCommand("a", []uint64{7, 9}, " -f"))
}
