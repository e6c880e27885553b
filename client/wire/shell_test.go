package wire

import (
	"os/exec"
	"regexp"
	"strconv"
	"strings"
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
		"a\n":       `"$(printf 'a')"$'\n'`,
		"\xff1'\\":  `"$(printf '\3771\047\134')"`,
		"🧑\u200d💻":  `"$(printf '🧑\342\200\215💻')"`,
	} {
		require.Equal(t, want, ShellQuote(text))
	}
}

func TestShellOperandIsNoFlag(t *testing.T) {
	require.Equal(t, `-- '-a b'`, ShellOperand("-a b"))
	require.Equal(t, `a-b`, ShellOperand("a-b"))
}

// awkwardTexts have no command, so a shell that expands them does no harm.
var awkwardTexts = []string{
	"", " ", "a b", "it's", `"`, `\`, `a\`, `\n`, "$HOME", "${x}", "$(:)", "`:`", "*", "[::1]:8500", "~", "{a,b}",
	"#", "!", "a=b", ";", "-n", "%s", "ü", "a\nb", "\r", "-\t%s'\\$x!\"", "\x1b[2J", "\xff1", "می\u200cشود",
}

func TestAShellReadsTheQuotedText(t *testing.T) {
	for shell, texts := range map[string][]string{
		"sh":   awkwardTexts,
		"bash": append([]string{"\n", "a\n\n"}, awkwardTexts...),
	} {
		t.Run(shell, func(t *testing.T) {
			if _, err := exec.LookPath(shell); err != nil {
				t.Skip(err)
			}
			script := `printf '%s\000'`
			for _, text := range texts {
				script += " " + ShellQuote(text)
			}
			cmd := exec.CommandContext(t.Context(), shell, "-c", script)
			cmd.Dir = t.TempDir()
			out, err := cmd.Output()
			require.NoError(t, err)
			require.Equal(t, strings.Join(texts, "\x00")+"\x00", string(out))
		})
	}
}

// quotedPart matches the forms that a shell takes literally. The fuzz target reads them itself,
// because a real shell would run whatever a wrong quotation lets through.
var quotedPart = regexp.MustCompile(
	`^(?:([\w./:,@+-]+)|'([^'\\]*)'|\\(['\\])|"\$\(printf '((?:[^'\\%!"$-]|\\[0-3][0-7]{2})*)'\)"|\$'(\\n)')`)

func FuzzShellQuote(f *testing.F) {
	for _, text := range awkwardTexts {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		word := ShellQuote(text)
		require.NotEmpty(t, word)
		require.True(t, Printable(word), "%q", word)
		var read strings.Builder
		for rest := word; rest != ""; {
			m := quotedPart.FindStringSubmatch(rest)
			require.NotNil(t, m, "a shell interprets %q of %q", rest, word)
			escaped, err := strconv.Unquote(`"` + m[4] + m[5] + `"`)
			require.NoError(t, err)
			read.WriteString(m[1] + m[2] + m[3] + escaped)
			rest = rest[len(m[0]):]
		}
		require.Equal(t, text, read.String())
	})
}
