package ui

import (
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/dustin/go-humanize"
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

func size(n int64) string { return humanize.IBytes(uint64(n)) }

// round rounds up to seconds, and to at least one.
func round(d time.Duration) string {
	return max((d + time.Second - 1).Truncate(time.Second), time.Second).String()
}

func indented(v any) (string, error) {
	b, err := json.MarshalIndent(v, "", "  ")
	return string(b), err
}
