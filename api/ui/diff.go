package ui

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/textdiff"
	"github.com/neogan74/konsul/service/admission"
)

// Bounds of all differences on a page.
const (
	diffLines = 5000
	diffBytes = 1 << 20 // more than the longest line
)

// longLine is the length in bytes above which a change in a line is hard to find.
const longLine = 120

// line is a line of a difference.
type line struct {
	Kind     string // a value of lineKinds
	Old, New int    // its numbers in the two values; 0 = none
	// Text, Marked and Rest are the parts of the line. Most lines have only Text.
	Text, Marked, Rest string
	Link               string // of a note: the page with the whole difference
}

var lineKinds = map[textdiff.Kind]string{
	textdiff.Header:  "hunk",
	textdiff.Same:    "same",
	textdiff.Removed: "del",
	textdiff.Added:   "ins",
	textdiff.Note:    "note",
}

func note(format string, values ...any) line {
	return line{Kind: "note", Text: fmt.Sprintf(format, values...)}
}

// diff compares a stored value with one that the user has not saved yet.
func diff(before, after []byte) []line {
	lines, next := diffPart(before, after, 0, 1)
	if next > 0 {
		lines[0].Text += " After you save, the key's history has the whole difference."
	}
	return lines
}

// diffVersions compares two versions of a key, as one of n differences on a page. A version may be
// nil. whole is their diffLink.
func diffVersions(before, after *record.KV, n int, whole string) []line {
	lines, next := diffPart(before.GetValue(), after.GetValue(), 0, n)
	if next > 0 {
		lines[0].Link = whole
	}
	if after != nil && before.GetFlags() != after.Flags {
		lines = slices.Insert(lines, 0, note("The flags changed from %d to %d.", before.GetFlags(), after.Flags))
	}
	return lines
}

// diffLink returns the address of diffPage. from is 0 if the key did not exist.
func diffLink(key string, from, to uint64) string {
	return link("keys/diff", "key", key, "from", from, "to", to)
}

// diffPage shows the whole difference between a key's values at two indexes, in pages.
func diffPage(c *call) error {
	key := c.get("key")
	from, fromErr := c.number("from")
	to, toErr := c.number("to")
	first, lineErr := c.number("line")
	if err := cmp.Or(fromErr, toErr, lineErr); err != nil {
		return err
	}
	if err := c.Ticket().Take(admission.Planned, maxForm); err != nil { // two values and their lines
		return err
	}
	after, err := readEntry(c, key, to)
	var before entry
	if err == nil && from > 0 {
		before, err = readEntry(c, key, from)
	}
	if err != nil {
		return err
	}
	lines, next := diffPart(before.KV.GetValue(), after.KV.GetValue(), first, 1)
	d := data{"Key": key, "Diff": lines}
	if next > 0 {
		d["Next"] = fmt.Sprint(diffLink(key, from, to), "&line=", next)
	}
	return c.page("whole-diff", quote(key), d)
}

// diffPart returns as much of a difference as fits into 1/n of a page. first and next count its
// lines from 1; next is 0 at the end. If any line is omitted, the result begins with a note.
func diffPart(before, after []byte, first uint64, n int) (lines []line, next uint64) {
	if bytes.Equal(before, after) {
		return []line{note("No difference in the value.")}, 0
	}
	format := "text"
	if textdiff.IsBinary(before) || textdiff.IsBinary(after) {
		format = "hex"
		lines = append(lines, note("The value is binary. A line has %d bytes in hex.", hexWidth))
	}
	var total, shown uint64
	bytesLeft := diffBytes / n
	numbered := false // a single line has no header, and needs no number
	for l := range textdiff.Lines(encode(before, format), encode(after, format)) {
		total++
		numbered = numbered || l.Kind == textdiff.Header
		if !numbered {
			l.Old, l.New = 0, 0
		}
		switch {
		case total < first || next > 0:
		case len(lines) >= diffLines/n || len(l.Text) > bytesLeft:
			next = total
		default:
			// Without the copy, each difference on a page would keep its whole values.
			lines = append(lines, line{Kind: lineKinds[l.Kind], Old: l.Old, New: l.New, Text: strings.Clone(l.Text)})
			bytesLeft -= len(l.Text)
			shown++
		}
	}
	markChanges(lines)
	if shown < total {
		tooLarge := note("The difference is too large for this page, which shows %d of its %d lines.", shown, total)
		lines = slices.Insert(lines, 0, tooLarge)
	}
	return lines, next
}

// markChanges pairs each added line with a removed one, in order, and calls markChange.
func markChanges(lines []line) {
	var removed []*line
	for i, l := range lines {
		switch {
		case l.Kind == "del":
			removed = append(removed, &lines[i])
		case l.Kind == "ins" && len(removed) > 0:
			markChange(removed[0], &lines[i])
			removed = removed[1:]
		case l.Kind != "note":
			removed = nil
		}
	}
}

// markChange marks the part in which two lines differ, if they are long or it is white space.
func markChange(a, b *line) {
	start := len(commonPrefix(a.Text, b.Text))
	for start > 0 && start < len(a.Text) && !utf8.RuneStart(a.Text[start]) {
		start--
	}
	x, y := a.Text[start:], b.Text[start:]
	for x != "" {
		_, width := utf8.DecodeLastRuneInString(x)
		if !strings.HasSuffix(y, x[len(x)-width:]) {
			break
		}
		x, y = x[:len(x)-width], y[:len(y)-width]
	}
	if min(len(a.Text), len(b.Text)) > longLine || strings.TrimSpace(x+y) == "" {
		a.Text, a.Marked, a.Rest = a.Text[:start], x, a.Text[start+len(x):]
		b.Text, b.Marked, b.Rest = b.Text[:start], y, b.Text[start+len(y):]
	}
}

// visible replaces the characters of a line that a browser would hide or change with Go's escapes.
func visible(text string) string {
	var out strings.Builder
	for char := range strings.SplitSeq(text, "") {
		if char == "\r" {
			char = "␍"
		} else if char != "\t" && strings.ContainsFunc(char, invisible) {
			char = strings.Trim(strconv.Quote(char), `"`)
		}
		out.WriteString(char)
	}
	return out.String()
}

func commonPrefix(a, b string) string {
	n := 0
	for n < min(len(a), len(b)) && a[n] == b[n] {
		n++
	}
	return a[:n]
}
