package wire

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestShellQuoteMakesOneWord(t *testing.T) {
	for text, want := range map[string]string{
		"":          `''`,
		"app/a-1.b": `app/a-1.b`,
		"~/*":       `'~/*'`,
		"it's $(ü)": `'it'\''s $(ü)'`,
		`\';id`:     `''\\''\'';id'`,
		"a\n":       `$'a\012'`,
		"\xff1'\\":  `$'\3771\047\134'`,
	} {
		require.Equal(t, want, ShellQuote(text))
	}
}
