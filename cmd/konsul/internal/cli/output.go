package cli

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/neogan74/konsul/client/wire"
)

// printJSON writes one document on one line.
func printJSON(w io.Writer, v any) error {
	encoder := json.NewEncoder(w)
	encoder.SetEscapeHTML(false)
	return encoder.Encode(v)
}

// maxColumn is the width in characters up to which a cell widens its column. Otherwise one instance
// with 60 KB of tags would add as many spaces to every row.
const maxColumn = 200

// table writes aligned columns. It quotes a cell that could forge further rows or columns.
func table(w io.Writer, rows [][]string) error {
	shown := func(cell string) string {
		if strings.ContainsFunc(cell, unicode.IsControl) {
			return strconv.Quote(cell)
		}
		return cell
	}
	widths := map[int]int{}
	for _, row := range rows {
		for i, cell := range row {
			if width := utf8.RuneCountInString(shown(cell)); i < len(row)-1 && width <= maxColumn {
				widths[i] = max(widths[i], width)
			}
		}
	}
	out := bufio.NewWriter(w) // Flush returns the first error
	for _, row := range rows {
		for i, cell := range row {
			if i < len(row)-1 {
				_, _ = fmt.Fprintf(out, "%-*s  ", widths[i], shown(cell))
			} else {
				_, _ = out.WriteString(shown(cell))
			}
		}
		_ = out.WriteByte('\n')
	}
	return out.Flush()
}

// prose returns a message, an author or a description as it was typed, unless it is unprintable.
func prose(text string) string {
	if !wire.Printable(text) {
		return strconv.Quote(text)
	}
	return text
}

// readable returns a key or a name unchanged if all of it is visible, and otherwise quotes it. So
// the output has no control characters, and shows what a user must type.
func readable(b []byte) string {
	// A leading quote would look like quoted text, and a space at either end would be invisible.
	ambiguous := len(b) > 0 && (b[0] == '"' || b[0] == ' ' || b[len(b)-1] == ' ')
	if !utf8.Valid(b) || ambiguous {
		return strconv.Quote(string(b))
	}
	for _, r := range string(b) {
		if !unicode.IsPrint(r) {
			return strconv.Quote(string(b))
		}
	}
	return string(b)
}

func yesNo(b bool) string {
	if b {
		return "yes"
	}
	return "no"
}

func number(n uint64) string { return strconv.FormatUint(n, 10) }
