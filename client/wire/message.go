package wire

import "strings"

// MaxMessageLen is the length of the longest message of a change, in bytes.
const MaxMessageLen = 256

// FirstLine returns the part of a text that a change keeps as its message: the first line that is
// not blank, without the white space around it, and with a space for each tab. So the whole message
// of a commit becomes its subject.
func FirstLine(text string) string {
	line := strings.TrimSpace(text)
	if end := strings.IndexAny(line, "\r\n"); end >= 0 {
		line = strings.TrimSpace(line[:end])
	}
	return strings.ReplaceAll(line, "\t", " ")
}
