package textdiff

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func unified(before, after string) string {
	var out strings.Builder
	for l := range Lines(before, after) {
		out.WriteString(string(l.Kind) + l.Text + "\n")
	}
	return out.String()
}

func TestFormat(t *testing.T) {
	const space, newline = `\ ` + onlySpace + "\n", `\ ` + noNewline + "\n"
	for _, c := range []struct{ before, after, want string }{
		{"a", "a", ""},
		{"a", "b", "-a\n+b\n"},
		{"", "a", "+a\n"},
		{"", "a\nb", "@@ -0,0 +1,2 @@\n+a\n+b\n" + newline},
		{"a\nb\n", "", "@@ -1,2 +0,0 @@\n-a\n-b\n"},
		{"a", "a\nb", "@@ -1 +1,2 @@\n a\n+b\n"},
		{"a", "a\n", space + "-a\n" + newline + "+a\n"},
		{"a\r\n", "a\n", space + "-a\r\n+a\n"},
		{"a\n1\n2\n3\n4\n5\n6\nb\n", "1\n2\n3\n4\n5\n6\n", "@@ -1,8 +1,6 @@\n-a\n 1\n 2\n 3\n 4\n 5\n 6\n-b\n"},
		{
			"a\n1\n2\n3\n4\n5\n6\n7\nb\n", "1\n2\n3\n4\n5\n6\n7\n",
			"@@ -1,4 +1,3 @@\n-a\n 1\n 2\n 3\n@@ -6,4 +5,3 @@\n 5\n 6\n 7\n-b\n",
		},
		{"a\n}\n", "a\nb\n}\nc\n}\n", "@@ -1,2 +1,5 @@\n a\n+b\n+}\n+c\n }\n"},
	} {
		require.Equal(t, c.want, unified(c.before, c.after), "%q to %q", c.before, c.after)
	}
}

// parseSpan is the inverse of inHeader.
func parseSpan(s string) span {
	first, n := 0, 1
	_, _ = fmt.Sscanf(s, "%d,%d", &first, &n) // n is optional
	if n > 0 {
		first--
	}
	return span{first, first + n}
}

// requirePatches applies a difference strictly by its numbers, and counts its changed lines.
func requirePatches(t *testing.T, before, after string) (changed int) {
	t.Helper()
	lines := slices.Collect(Lines(before, after))
	textA, textB := splitBoth(before, after)
	old := slices.Collect(strings.Lines(textA.all))
	var result []string
	var a, b span // of the last header
	done := 0     // lines of old
	for i, l := range lines {
		content := l.Text + "\n"
		if i+1 < len(lines) && lines[i+1] == (Line{Kind: Note, Text: noNewline}) {
			content = l.Text
		}
		if l.Kind == Header {
			require.Equal(t, [2]int{a.to, b.to}, [2]int{done, len(result)})
			fields := strings.Fields(l.Text)
			a, b = parseSpan(fields[1][1:]), parseSpan(fields[2][1:])
			result = append(result, old[done:a.from]...)
			done = a.from
			require.Len(t, result, b.from)
		}
		if l.Kind == Same || l.Kind == Removed {
			done++
			require.True(t, l.Old == done && old[done-1] == content, l)
		}
		if l.Kind == Same || l.Kind == Added {
			result = append(result, content)
			require.Len(t, result, l.New)
		}
		if l.Kind == Removed || l.Kind == Added {
			changed++
		}
	}
	if a.to+b.to > 0 {
		require.Equal(t, [2]int{a.to, b.to}, [2]int{done, len(result)})
	}
	require.Equal(t, textB.all, strings.Join(append(result, old[done:]...), ""))
	return changed
}

// distance returns the least number of changed lines, by dynamic programming.
func distance(a, b text) int {
	common := make([]int, b.len()+1)
	for i := range a.len() {
		previous := slices.Clone(common)
		for j := range b.len() {
			common[j+1] = max(common[j], previous[j+1])
			if a.lines(i, 1) == b.lines(j, 1) {
				common[j+1] = previous[j] + 1
			}
		}
	}
	return a.len() + b.len() - 2*common[b.len()]
}

func FuzzHunksGiveTheNewText(f *testing.F) {
	seeds := []string{"", "\n", "a", "a\nb", "b\r\na\n\n", "@@ -1 +1 @@\n" + noNewline}
	for _, before := range seeds {
		for _, after := range seeds {
			f.Add(before, after)
		}
	}
	f.Fuzz(func(t *testing.T, before, after string) { requirePatches(t, before, after) })
}

func randomLines(r *rand.Rand, n, kinds int) []string {
	lines := make([]string, n)
	for i := range lines {
		lines[i] = fmt.Sprintln(r.IntN(kinds))
	}
	return lines
}

func TestRandomDifferencesAreCompleteAndMinimal(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for range 5000 {
		kinds := 1 + r.IntN(12)
		lines := randomLines(r, r.IntN(60), kinds)
		before := strings.Join(lines, "") + "x"[:r.IntN(2)]
		for range r.IntN(20) {
			at := r.IntN(len(lines) + 1)
			lines = slices.Replace(lines, at, min(at+r.IntN(6), len(lines)), randomLines(r, r.IntN(6), kinds+1)...)
		}
		after := strings.Join(lines, "") + "x"[:r.IntN(2)]
		require.Equal(t, distance(splitBoth(before, after)), requirePatches(t, before, after), "%q to %q",
			before, after)
	}
}

func TestManyScatteredChangesAreExact(t *testing.T) {
	var before, after strings.Builder
	for i := range 15_000 {
		fmt.Fprintf(&before, "s%d:\n  on: %t\n  v: 1\n", i, i == 1)
		fmt.Fprintf(&after, "s%d:\n  on: %t\n  v: 2\n", i, i == 1 || i%10 == 0)
	}
	require.Equal(t, 2*(15_000+1500), requirePatches(t, before.String(), after.String()))
}

func TestWhatIsTooLargeSaysSoFirstAndIsComplete(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	before := strings.Join(randomLines(r, 50_000, 2), "")
	after := strings.Join(randomLines(r, 50_000, 2), "")
	require.True(t, strings.HasPrefix(unified(before, after), `\ `+tooLarge))
	requirePatches(t, before, after)
}
