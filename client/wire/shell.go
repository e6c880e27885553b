package wire

import (
	"fmt"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"
)

var plainWord = regexp.MustCompile(`^[\w./:,@+-]+$`)

// ShellQuote returns s as one printable word of a POSIX shell. No shell can pass a NUL byte, and a
// newline at the end of s needs a shell of POSIX.1-2024, such as bash.
func ShellQuote(s string) string {
	if plainWord.MatchString(s) {
		return s
	}
	if utf8.ValidString(s) && !strings.ContainsFunc(s, func(r rune) bool { return !unicode.IsPrint(r) }) {
		// Within quotes, fish would take a backslash for an escape, and could run the rest of s.
		return "'" + strings.NewReplacer(`'`, `'\''`, `\`, `'\\'`).Replace(s) + "'"
	}
	// Debian's sh lacks $'...', so that is only for the newlines that a substitution would remove.
	body := strings.TrimRight(s, "\n")
	var format []byte
	for char := range strings.SplitSeq(body, "") {
		r, size := utf8.DecodeRuneInString(char)
		isPlain := plainWord.MatchString(char) && r != '-' // printf would take it for an option
		if isPlain || r == ' ' || (size > 1 && unicode.IsPrint(r)) {
			format = append(format, char...)
			continue
		}
		for _, b := range []byte(char) {
			format = fmt.Appendf(format, `\%03o`, b)
		}
	}
	return `"$(printf '` + string(format) + `')"` + strings.Repeat(`$'\n'`, len(s)-len(body))
}

// ShellOperand is ShellQuote for the last word of a command, which must not pass for a flag.
func ShellOperand(s string) string {
	if strings.HasPrefix(s, "-") {
		return "-- " + ShellQuote(s)
	}
	return ShellQuote(s)
}
