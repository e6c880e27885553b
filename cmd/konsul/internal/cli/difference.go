package cli

import (
	"bytes"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/aymanbagabas/go-udiff"

	"github.com/neogan74/konsul/client"
)

// entryDiff returns indented lines that show how the flags, the TTL and the value of a key differ.
// An entry is nil if the key does not exist. The lines have no control characters except tabs.
func entryDiff(before, after *client.Entry) string {
	var a, b client.Entry
	if before != nil {
		a = *before
	}
	if after != nil {
		b = *after
	}
	var out strings.Builder
	if after != nil && a.Flags != b.Flags {
		fmt.Fprintf(&out, "  flags: %d -> %d\n", a.Flags, b.Flags)
	}
	if after != nil && (a.ExpiresIn == 0) != (b.ExpiresIn == 0) {
		fmt.Fprintf(&out, "  expires: %s -> %s\n", yesNo(a.ExpiresIn != 0), yesNo(b.ExpiresIn != 0))
	}
	for line := range strings.Lines(valueDiff(a.Value, b.Value)) {
		out.WriteString("  " + escapeControls(line))
	}
	return out.String()
}

// valueDiff returns the hunks of a unified diff, or the sizes of binary values.
func valueDiff(before, after []byte) string {
	switch {
	case bytes.Equal(before, after):
		return ""
	case isBinary(before) || isBinary(after):
		return fmt.Sprintf("binary value: %d -> %d bytes\n", len(before), len(after))
	}
	a, b := string(before), string(after)
	// Most values do not end with a newline, so the diff mentions that only where it has changed.
	if !strings.HasSuffix(a, "\n") && !strings.HasSuffix(b, "\n") {
		a, b = endLine(a), endLine(b)
	}
	hunks := strings.TrimPrefix(udiff.Unified("a", "b", a, b), "--- a\n+++ b\n")
	if strings.Count(a, "\n") <= 1 && strings.Count(b, "\n") <= 1 {
		_, hunks, _ = strings.Cut(hunks, "\n") // a single line needs no line numbers
	}
	return hunks
}

func isBinary(value []byte) bool { return !utf8.Valid(value) || bytes.IndexByte(value, 0) >= 0 }

func endLine(s string) string {
	if s == "" {
		return ""
	}
	return s + "\n"
}
