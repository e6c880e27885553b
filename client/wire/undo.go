package wire

import (
	"fmt"
	"net/url"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"
)

// UndoCommand returns a shell command that reverts the writes with the indexes first to last below
// a prefix, and keeps later writes. The prefix "" is all keys, and more are further arguments. The
// command line and the console show it with the change that it undoes.
//
// A shell would cut a prefix at a zero byte, so the result is then an HTTP request.
func UndoCommand(prefix string, first, last uint64, more ...string) string {
	if strings.Contains(prefix, "\x00") {
		return fmt.Sprintf("POST /rollback?prefix=%s&to=%d&from=%d", url.QueryEscape(prefix), first-1, last)
	}
	keys := "--all"
	if prefix != "" {
		keys = "--prefix " + shellQuote(prefix)
	}
	text := fmt.Sprintf("konsul kv rollback %s --to %d --from %d", keys, first-1, last)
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
