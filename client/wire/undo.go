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
// keeps later writes. flags is appended as it is. The command line and the console show the result
// with the change that it undoes.
//
// Several indexes need a rollback of the writes' prefix, where "" is all keys. A shell would cut a
// prefix at a zero byte, so the result is then an HTTP request.
func UndoCommand(prefix string, first, last uint64, flags string) string {
	switch {
	case first == last:
		return fmt.Sprintf("konsul kv undo %d%s", first, flags)
	case strings.Contains(prefix, "\x00"):
		return fmt.Sprintf("POST /rollback?prefix=%s&to=%d&from=%d", url.QueryEscape(prefix), first-1, last)
	case prefix == "":
		return fmt.Sprintf("konsul kv rollback --all --to %d --keep-after %d%s", first-1, last, flags)
	}
	return fmt.Sprintf("konsul kv rollback --prefix %s --to %d --keep-after %d%s", ShellQuote(prefix), first-1, last, flags)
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
