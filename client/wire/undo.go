package wire

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// UndoCommand returns a shell command that reverts the change with an index. flags is appended as
// it is. The command line and the console show the result with the change that it undoes.
func UndoCommand(index uint64, flags string) string {
	return fmt.Sprintf("konsul kv undo %d%s", index, flags)
}

// UndoAllCommand is UndoCommand for one or more ascending indexes, whose keys all have the prefix.
//
// Consecutive indexes get one rollback. Otherwise each gets its own undo, because a rollback would
// also revert the writes in between. So does a prefix with a zero byte, at which a shell cuts it.
func UndoAllCommand(prefix string, indexes []uint64, flags string) string {
	first, last := indexes[0], indexes[len(indexes)-1]
	consecutive := last-first+1 == uint64(len(indexes))
	switch {
	case first == last, !consecutive, strings.Contains(prefix, "\x00"):
		var commands []string
		for _, index := range slices.Backward(indexes) {
			commands = append(commands, UndoCommand(index, flags))
		}
		return strings.Join(commands, " && ")
	case prefix == "":
		return fmt.Sprintf("konsul kv rollback --all --to %d --keep-after %d%s", first-1, last, flags)
	}
	return fmt.Sprintf("konsul kv rollback --prefix %s --to %d --keep-after %d%s",
		ShellQuote(prefix), first-1, last, flags)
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
