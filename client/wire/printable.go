package wire

import (
	"strings"
	"unicode"
	"unicode/utf8"
)

// IsUnprintable reports whether r could forge a row in a list of changes, or is no part of a text.
// It is false for the invisible characters of emoji and of scripts such as Persian. It lists code
// points instead of classes, so that it accepts the same characters in every version of Unicode.
func IsUnprintable(r rune) bool {
	return unicode.IsControl(r) ||
		('\u2028' <= r && r <= '\u202e') || // line breaks, and embeddings and overrides of the direction
		('\u2066' <= r && r <= '\u206f') || // isolates of the direction, and deprecated controls
		('\ufff9' <= r && r <= '\ufffb') || // annotations, which hide text
		r == '\ufeff' // the byte order mark
}

// Printable reports whether s is UTF-8 without unprintable characters.
func Printable(s string) bool { return utf8.ValidString(s) && !strings.ContainsFunc(s, IsUnprintable) }
