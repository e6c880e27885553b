package wire

import (
	"fmt"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"
)

// UndoCommand returns a shell command that rolls the keys with a prefix back to an index; "" is all
// keys. more are further arguments. No argument can contain a zero byte. The command line and the
// console show it with the change that it undoes.
func UndoCommand(prefix string, index uint64, more ...string) string {
	keys := "--all"
	if prefix != "" {
		keys = "--prefix " + shellQuote(prefix)
	}
	text := fmt.Sprintf("konsul kv rollback %s --to %d", keys, index)
	for _, arg := range more {
		text += " " + shellQuote(arg)
	}
	return text
}

var plainWord = regexp.MustCompile(`^[\w./:,@+-]+$`)

// shellQuote returns s as one printable word of a POSIX shell.
func shellQuote(s string) string {
	if plainWord.MatchString(s) {
		return s
	}
	if utf8.ValidString(s) && !strings.ContainsFunc(s, func(r rune) bool { return !unicode.IsPrint(r) }) {
		return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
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
