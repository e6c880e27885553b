package harness

import (
	"regexp"
	"strings"
)

// OutputMatches reports whether the output of a command is the one that a document shows. In want,
// "..." matches any text. White space at the ends of lines and of the whole text is ignored.
func OutputMatches(want, got string) bool {
	pattern := regexp.QuoteMeta(trimLines(want))
	pattern = strings.ReplaceAll(pattern, regexp.QuoteMeta("..."), "(?s:.*?)")
	return regexp.MustCompile("^" + pattern + "$").MatchString(trimLines(got))
}

func trimLines(text string) string {
	lines := strings.Split(text, "\n")
	for i := range lines {
		lines[i] = strings.TrimRight(lines[i], " \t\r")
	}
	return strings.TrimSpace(strings.Join(lines, "\n"))
}
