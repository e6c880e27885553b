package wire

import (
	"fmt"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"
)

// UndoCommand returns a shell command that reverts the change with an index. flags is appended as
// it is. The command line and the console show the result with the change that it undoes.
func UndoCommand(index uint64, flags string) string {
	return fmt.Sprintf("konsul kv undo %d%s", index, flags)
}

var plainWord = regexp.MustCompile(`^[\w./:,@+-]+$`)

// ShellQuote returns s as one printable word of a POSIX shell.
func ShellQuote(s string) string {
	if plainWord.MatchString(s) {
		return s
	}
	if utf8.ValidString(s) && !strings.ContainsFunc(s, func(r rune) bool { return !unicode.IsPrint(r) }) {
		// Within quotes, fish would take a backslash for an escape, and could run the rest of s.
		return "'" + strings.NewReplacer(`'`, `'\''`, `\`, `'\\'`).Replace(s) + "'"
	}
	word := []byte("$'")
	for _, b := range []byte(s) {
		if plainWord.Match([]byte{b}) {
			word = append(word, b)
		} else {
			word = fmt.Appendf(word, `\%03o`, b)
		}
	}
	return string(word) + "'"
}
