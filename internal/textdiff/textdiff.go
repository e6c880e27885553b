// Package textdiff compares two texts by lines, and merges two edits of a text.
//
// A difference has as few changed lines as possible, unless finding them takes too long. It then
// says so, and is still complete: its hunks always turn the old text into the new one.
//
// The package has its own search, because a node compares values that any writer can choose. Of
// the libraries, go-udiff shows unchanged lines as changed once there are many changes, and
// sergi/go-diff takes quadratic time on repeated lines, whatever its timeout.
package textdiff

import (
	"bytes"
	"fmt"
	"iter"
	"strings"
	"unicode/utf8"
)

// contextLines is the number of unchanged lines on each side of a change.
const contextLines = 3

// Kind is the role of a line. Its value is the prefix of that line in a unified diff.
type Kind string

// The kinds of lines.
const (
	Header  Kind = "" // begins a hunk: @@ -7,3 +7,4 @@
	Same    Kind = " "
	Removed Kind = "-"
	Added   Kind = "+"
	Note    Kind = `\ ` // is not part of either text
)

// The texts of notes. noNewline follows its line, and the others precede the first hunk.
const (
	tooLarge  = "Too large to compare exactly: unchanged lines may be shown as removed and added"
	onlySpace = "Only white space differs"
	noNewline = "No newline at end of file"
)

// Line is a line of a unified diff.
type Line struct {
	Kind Kind
	// Old and New are the line's numbers in the two texts, from 1; 0 = it is not in that text.
	Old, New int
	// Text has no newline. It may have any other byte, including a carriage return.
	Text string
}

// IsBinary reports whether a value is not text. A value with a newline need not be UTF-8, because
// some configuration files are in Latin-1.
func IsBinary(value []byte) bool {
	return bytes.ContainsRune(value, 0) || (!utf8.Valid(value) && !bytes.ContainsRune(value, '\n'))
}

// Lines returns the unified diff of two texts of less than 2 GiB. It is empty if they are equal.
// Its time and memory are linear in their size.
//
// Most values are one word, so the format differs from git's in two ways. Texts of one line have
// no header. A missing final newline has no note if both texts lack it.
func Lines(before, after string) iter.Seq[Line] {
	return func(yield func(Line) bool) {
		if before == after {
			return
		}
		p := printer{yield: yield}
		p.a, p.b = splitBoth(before, after)
		edits, exact := compare(p.a, p.b)
		if !exact {
			p.print(Line{Kind: Note, Text: tooLarge})
		}
		if equalWithoutSpace(before, after) {
			p.print(Line{Kind: Note, Text: onlySpace})
		}
		for len(edits) > 0 {
			n := hunkLen(edits)
			p.hunk(edits[:n])
			edits = edits[n:]
		}
	}
}

// equalWithoutSpace ends at the first difference, and copies nothing.
func equalWithoutSpace(a, b string) bool {
	for ; ; a, b = a[1:], b[1:] {
		a, b = skipSpace(a), skipSpace(b)
		if a == "" || b == "" || a[0] != b[0] {
			return a == "" && b == ""
		}
	}
}

func skipSpace(s string) string {
	for s != "" && (s[0] == ' ' || s[0] == '\t' || s[0] == '\r' || s[0] == '\n') {
		s = s[1:]
	}
	return s
}

// text is a string with the offsets of its lines, which take less memory than a []string.
type text struct {
	all    string
	starts []int32 // ends with len(all)
}

// splitBoth splits two texts into lines. It adds a final newline if both lack it.
func splitBoth(a, b string) (_, _ text) {
	createsFile := a == "" && strings.Contains(b, "\n") // only the note can tell how it ends
	if createsFile || strings.HasSuffix(a, "\n") || strings.HasSuffix(b, "\n") {
		return split(a), split(b)
	}
	return split(endLine(a)), split(endLine(b))
}

func endLine(s string) string {
	if s == "" {
		return ""
	}
	return s + "\n"
}

func split(s string) text {
	starts := make([]int32, 1, strings.Count(s, "\n")+2)
	end := 0
	for line := range strings.Lines(s) {
		end += len(line)
		starts = append(starts, int32(end))
	}
	return text{s, starts}
}

func (t text) len() int { return len(t.starts) - 1 }

// lines returns n lines with their newlines. from counts from 0.
func (t text) lines(from, n int) string { return t.all[t.starts[from]:t.starts[from+n]] }

// hunkLen returns the number of edits in the first hunk.
func hunkLen(edits []edit) int {
	n := 1
	for n < len(edits) && edits[n].a.from-edits[n-1].a.to <= 2*contextLines {
		n++
	}
	return n
}

// printer turns the edits from a to b into lines.
type printer struct {
	a, b    text
	yield   func(Line) bool
	stopped bool
}

func (p *printer) hunk(edits []edit) {
	first, last := edits[0], edits[len(edits)-1]
	above := min(contextLines, first.a.from)
	below := min(contextLines, p.a.len()-last.a.to)
	a := span{first.a.from - above, last.a.to + below}
	b := span{first.b.from - above, last.b.to + below}
	if p.a.len() > 1 || p.b.len() > 1 {
		p.print(Line{Kind: Header, Text: fmt.Sprintf("@@ -%s +%s @@", a.inHeader(), b.inHeader())})
	}
	for _, e := range edits {
		p.unchanged(a.from, b.from, e.a.from-a.from)
		for i := e.a.from; i < e.a.to; i++ {
			p.content(Line{Kind: Removed, Old: i + 1}, p.a.lines(i, 1))
		}
		for i := e.b.from; i < e.b.to; i++ {
			p.content(Line{Kind: Added, New: i + 1}, p.b.lines(i, 1))
		}
		a.from, b.from = e.a.to, e.b.to
	}
	p.unchanged(a.from, b.from, below)
}

func (p *printer) unchanged(fromA, fromB, n int) {
	for i := range n {
		p.content(Line{Kind: Same, Old: fromA + i + 1, New: fromB + i + 1}, p.a.lines(fromA+i, 1))
	}
}

func (p *printer) content(l Line, content string) {
	trimmed, ended := strings.CutSuffix(content, "\n")
	l.Text = trimmed
	p.print(l)
	if !ended {
		p.print(Line{Kind: Note, Text: noNewline})
	}
}

func (p *printer) print(l Line) {
	if !p.stopped {
		p.stopped = !p.yield(l)
	}
}

// inHeader returns the first line and the number of lines. An empty span names the line before it.
func (s span) inHeader() string {
	switch n := s.to - s.from; n {
	case 0:
		return fmt.Sprintf("%d,0", s.from)
	case 1:
		return fmt.Sprint(s.from + 1)
	default:
		return fmt.Sprintf("%d,%d", s.from+1, n)
	}
}
