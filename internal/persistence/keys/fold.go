package keys

import (
	"strings"
	"unicode"
)

// foldEnd is the end of the basic blocks of Latin, Greek and Cyrillic. They are full, so their case
// pairs are the same in every version of Go. New versions add pairs above them, and members of
// different versions would then store one name under different keys.
const foldEnd = 0x530

// Fold returns the name of a service or node, or the id of a node, in lower case. Two names are the
// same if Fold returns the same for both. The result is never longer than name. Fold allocates
// nothing if name is folded already.
func Fold(name string) string {
	for i := range len(name) {
		if MayFold(name[i]) {
			return strings.Map(foldRune, name)
		}
	}
	return name
}

// MayFold reports whether Fold may change a name that contains the byte c.
func MayFold(c byte) bool { return (c >= 'A' && c <= 'Z') || c > unicode.MaxASCII }

func foldRune(r rune) rune {
	if lower := unicode.ToLower(r); max(r, lower) < foldEnd {
		return lower
	}
	return r
}

// SameName reports whether a and b name the same service or node.
func SameName(a, b string) bool { return a == b || Fold(a) == Fold(b) }
