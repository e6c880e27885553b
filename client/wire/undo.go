package wire

import (
	"fmt"
	"net/url"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"
)

// UndoCommand returns a shell command that reverts the writes with the indexes first to last, and
// keeps later writes. more are further arguments. The command line and the console show it with the
// change that it undoes.
//
// Several indexes need a rollback of the writes' prefix, where "" is all keys. A shell would cut a
// prefix at a zero byte, so the result is then an HTTP request.
func UndoCommand(prefix string, first, last uint64, more ...string) string {
	var text string
	switch {
	case first == last:
		text = fmt.Sprint("konsul kv undo ", first)
	case strings.Contains(prefix, "\x00"):
		return fmt.Sprintf("POST /rollback?prefix=%s&to=%d&from=%d", url.QueryEscape(prefix), first-1, last)
	case prefix == "":
		text = fmt.Sprintf("konsul kv rollback --all --to %d --keep-after %d", first-1, last)
	default:
		text = fmt.Sprintf("konsul kv rollback --prefix %s --to %d --keep-after %d", ShellQuote(prefix), first-1, last)
	}
	for _, arg := range more {
		text += " " + ShellQuote(arg)
	}
	return text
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
