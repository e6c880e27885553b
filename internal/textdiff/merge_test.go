package textdiff

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestMerge(t *testing.T) {
	const refused = "refused"
	lines := strings.NewReplacer(" ", "\n").Replace
	for name, c := range map[string]struct{ base, ours, theirs, want string }{
		"apart":                {"a b c ", "A b c ", "a b C ", "A b C "},
		"same line":            {"a b c ", "a B c ", "a X c ", refused},
		"adjacent lines":       {"a b c ", "A b c ", "a B c ", refused},
		"same place":           {"a b ", "a x b ", "a y b ", refused},
		"in a removed block":   {"a b c d e ", "a e ", "a b C d e ", refused},
		"same edit":            {"a b c ", "A b C ", "A b c ", "A b C "},
		"among repeated lines": {"a x x x b ", "a x x b ", "a x x x B ", refused},
		"edits that join":      {"b a x x x b c ", "x x d c x x b c ", "b a x x c ", refused},
		"no final newline":     {"a b c", "A b c", "a b C", "A b C"},
		"new final newline":    {"a b c", "A b c", "a b c ", "A b c "},
		"CRLF and Latin-1":     {"a\r b\r c\r ", "\xe4\r b\r c\r ", "a\r b\r ", "\xe4\r b\r "},
		"empty base":           {"", "a ", "b ", refused},
		"empty result":         {"a ", "a ", "", ""},
	} {
		for _, sides := range [][2]string{{c.ours, c.theirs}, {c.theirs, c.ours}} {
			got, err := Merge(lines(c.base), lines(sides[0]), lines(sides[1]))
			if err != nil {
				require.ErrorAs(t, err, new(*OverlapError), name)
				got = refused
			}
			require.Equal(t, lines(c.want), got, name)
		}
	}
}

func TestMergeKeepsAllEditsThatAreApart(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 2000 {
		var base, want string
		var sides [2]string
		for i := range 1 + random.IntN(12) {
			block := func() string {
				text := fmt.Sprintf("block %d\n", i)
				for range random.IntN(4) {
					text += fmt.Sprintf("  %d: %d\n", i, random.IntN(3))
				}
				return text
			}
			old, edited, editor := block(), block(), random.IntN(2)
			base += old
			want += edited
			sides[editor] += edited
			sides[1-editor] += old
		}
		got, err := Merge(base, sides[0], sides[1])
		require.NoError(t, err)
		require.Equal(t, want, got)
	}
}

func TestMergeRefusesAnInexactComparison(t *testing.T) {
	var lines []string
	for i := range 4 * maxDepth {
		lines = append(lines, fmt.Sprintln(i))
	}
	base := strings.Join(lines, "")
	slices.Reverse(lines)
	_, err := Merge(base, strings.Join(lines, ""), base)
	require.ErrorIs(t, err, ErrTooDifferent)
}
