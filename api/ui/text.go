package ui

import (
	"encoding/hex"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/dustin/go-humanize"

	"github.com/neogan74/konsul/service/apierror"
)

func invisible(r rune) bool { return r == utf8.RuneError || !unicode.IsPrint(r) }

// quote returns a name as pages show it: as a Go string literal if a part of it would be invisible.
func quote(s string) string {
	if strings.ContainsFunc(s, invisible) || strings.HasPrefix(s, `"`) || strings.TrimSpace(s) != s {
		return strconv.Quote(s)
	}
	return s
}

// unquote is the inverse of quote, for names that a user types.
func unquote(s string) string {
	if plain, err := strconv.Unquote(s); err == nil && s[0] == '"' {
		return plain
	}
	return s
}

// maxExcerpt is the number of characters of a check's output in a list.
const maxExcerpt = 200

// excerpt returns the beginning of a text.
func excerpt(s string) string {
	if start := fmt.Sprintf("%.*s", maxExcerpt, s); len(start) < len(s) {
		return start + "…"
	}
	return s
}

// formatOf returns the format in which a value passes through a textarea unchanged. A textarea
// changes CR, NUL and invalid UTF-8.
func formatOf(value []byte) string {
	s := string(value)
	lf := strings.ReplaceAll(s, "\r\n", "\n")
	isControl := func(r rune) bool { return unicode.IsControl(r) && r != '\n' && r != '\t' }
	switch {
	case !utf8.Valid(value), strings.ContainsFunc(lf, isControl):
		return "hex"
	case lf != s && strings.ReplaceAll(lf, "\n", "\r\n") != s:
		return "hex"
	case lf != s:
		return "crlf"
	case json.Valid(value) && strings.ContainsAny(s, "{["):
		return "json"
	}
	return "text"
}

// hexWidth is the number of bytes in a line of hex.
const hexWidth = 16

func encode(value []byte, format string) string {
	if format != "hex" {
		return string(value)
	}
	var b []byte
	for line := range slices.Chunk(value, hexWidth) {
		b = fmt.Appendf(b, "% x\n", line)
	}
	return string(b)
}

func decode(text, format string) ([]byte, error) {
	text = strings.ReplaceAll(text, "\r\n", "\n")
	switch format {
	case "hex":
		b, err := hex.DecodeString(strings.NewReplacer(" ", "", "\n", "", "\t", "").Replace(text))
		if err != nil {
			return nil, apierror.BadRequest("the value is not hex: write each byte as two digits, such as 0a ff")
		}
		return b, nil
	case "crlf":
		text = strings.ReplaceAll(text, "\n", "\r\n")
	}
	return []byte(text), nil
}

func size(n int64) string { return humanize.IBytes(uint64(n)) }

// round rounds up to seconds, and to at least one.
func round(d time.Duration) string {
	return max((d + time.Second - 1).Truncate(time.Second), time.Second).String()
}

func indented(v any) (string, error) {
	b, err := json.MarshalIndent(v, "", "  ")
	return string(b), err
}
