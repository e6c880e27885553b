package ui

import (
	"bytes"
	"slices"
	"strings"

	"github.com/aymanbagabas/go-udiff/lcs"
)

// Bounds of a diff.
const (
	diffLines   = 200 // of each side, from the first difference on
	diffWidth   = 120 // characters of a line
	diffContext = 3
)

// line is a line of a diff. Kind is "ins", "del", "same" or "note".
type line struct{ Kind, Text string }

// diff compares two values by lines, in hex if one is binary.
func diff(before, after []byte) []line {
	if bytes.Equal(before, after) {
		return []line{{"note", "No difference in the value."}}
	}
	format := formatOf(after)
	if formatOf(before) == "hex" {
		format = "hex"
	}
	if format == "hex" {
		before, after = hexWindow(before, after)
	}
	a := wrap(encode(before, format))
	b := wrap(encode(after, format))
	from := diffStart(a, b)
	as, moreA := firstLines(a[from:])
	bs, moreB := firstLines(b[from:])
	lines := align(as, bs)
	if from > 0 {
		lines = slices.Insert(lines, 0, line{"note", "…"})
	}
	if moreA || moreB {
		lines = append(lines, line{"note", "… The rest is not compared."})
	}
	return lines
}

// hexWindow cuts two values to the lines that their diff shows, because encoding is slow. It keeps
// another line at each end, from which diff can tell that there are more.
func hexWindow(a, b []byte) (_, _ []byte) {
	equalLines := len(commonPrefix(string(a), string(b))) / hexWidth
	start := max(equalLines-diffContext-1, 0) * hexWidth
	end := start + (diffLines+2)*hexWidth
	return a[start:min(end, len(a))], b[start:min(end, len(b))]
}

// diffStart returns the offset of the line that is diffContext lines before the first difference.
func diffStart(a, b string) (n int) {
	n = len(commonPrefix(a, b))
	for i := 0; i <= diffContext && n >= 0; i++ {
		n = strings.LastIndexByte(a[:n], '\n')
	}
	return n + 1
}

func firstLines(s string) (lines []string, more bool) {
	for l := range strings.Lines(s) {
		if len(lines) == diffLines {
			return lines, true
		}
		lines = append(lines, l)
	}
	return lines, false
}

// align marks the lines that only a or only b has.
func align(a, b []string) (lines []line) {
	add := func(kind string, texts []string) {
		for _, text := range texts {
			lines = append(lines, lineOf(kind, text))
		}
	}
	done := 0 // lines of a
	for _, d := range lcs.DiffLines(a, b) {
		add("same", a[done:d.Start])
		add("del", a[d.Start:d.End])
		add("ins", b[d.ReplStart:d.ReplEnd])
		done = d.End
	}
	add("same", a[done:])
	return lines
}

func lineOf(kind, text string) line {
	text = strings.Clone(text) // a page has many diffs, which must not keep their whole values
	return line{kind, strings.ReplaceAll(strings.TrimSuffix(text, "\n"), "\r", "␍")}
}

// wrap breaks long lines, so that a diff finds a difference anywhere in them.
func wrap(s string) string {
	var out strings.Builder
	column := 0
	for _, r := range s {
		column++
		if r == '\n' {
			column = 0
		} else if column > diffWidth {
			out.WriteString("…\n")
			column = 1
		}
		out.WriteRune(r)
	}
	return out.String()
}
