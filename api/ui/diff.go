package ui

import (
	"bytes"
	"slices"
	"strings"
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

// diffStart returns the offset of the line that is diffContext lines before the first difference.
func diffStart(a, b string) (n int) {
	for n < min(len(a), len(b)) && a[n] == b[n] {
		n++
	}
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

// align marks the lines that are not in the longest common subsequence.
func align(a, b []string) (lines []line) {
	// common[i][j] is the length of the longest common subsequence of a[i:] and b[j:].
	var common [diffLines + 1][diffLines + 1]uint8
	for i := range slices.Backward(a) {
		for j := range slices.Backward(b) {
			common[i][j] = max(common[i+1][j], common[i][j+1])
			if a[i] == b[j] {
				common[i][j] = common[i+1][j+1] + 1
			}
		}
	}
	for i, j := 0, 0; i < len(a) || j < len(b); {
		switch {
		case i < len(a) && j < len(b) && a[i] == b[j]:
			lines = append(lines, lineOf("same", a[i]))
			i++
			j++
		case j == len(b) || (i < len(a) && common[i+1][j] >= common[i][j+1]):
			lines = append(lines, lineOf("del", a[i]))
			i++
		default:
			lines = append(lines, lineOf("ins", b[j]))
			j++
		}
	}
	return lines
}

func lineOf(kind, text string) line {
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
