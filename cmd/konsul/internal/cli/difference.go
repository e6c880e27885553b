package cli

import (
	"bytes"
	"fmt"
	"os"
	"runtime/debug"
	"strings"
	"time"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/textdiff"
)

// outputBuffer is how many bytes of differences one system call writes.
const outputBuffer = 64 << 10

// collectRarely is for a command that prints a diff page by page. It keeps only one page, so Go
// would collect several times for each, which takes over a third of the command's time.
func collectRarely() {
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(400)
	}
}

// entryDiff returns indented lines that show how the flags, the TTL and the value of a key differ.
// An entry is nil if the key does not exist. The lines have no control characters except tabs.
func entryDiff(before, after *client.Entry) string { return entryDiffHiding(before, after, false) }

// entryDiffHiding is entryDiff. With hidesStored it only counts the removed lines, so that each
// line that it shows is in the new value.
func entryDiffHiding(before, after *client.Entry, hidesStored bool) string {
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
	switch {
	case after != nil && (a.ExpiresIn == 0) != (b.ExpiresIn == 0):
		fmt.Fprintf(&out, "  expires: %s -> %s\n", yesNo(a.ExpiresIn != 0), yesNo(b.ExpiresIn != 0))
	case after != nil && a.ExpiresIn != b.ExpiresIn && sameContent(before, after): // only the TTL differs
		fmt.Fprintf(&out, "  expires in: %v -> %v\n", a.ExpiresIn.Round(time.Second), b.ExpiresIn.Round(time.Second))
	}
	for line := range strings.Lines(valueDiff(a.Value, b.Value, hidesStored)) {
		out.WriteString("  " + escapeControls(line))
	}
	return out.String()
}

// valueDiff returns the hunks of a unified diff, or the sizes of binary values.
func valueDiff(before, after []byte, hidesStored bool) string {
	switch {
	case bytes.Equal(before, after):
		return ""
	case textdiff.IsBinary(after), textdiff.IsBinary(before) && !hidesStored:
		return fmt.Sprintf("binary value: %d -> %d bytes\n", len(before), len(after))
	}
	var out strings.Builder
	hidden := 0
	for line := range textdiff.Lines(string(before), string(after)) {
		if hidesStored && line.Kind == textdiff.Removed {
			hidden++
			continue
		}
		out.WriteString(hiddenLines(hidden) + string(line.Kind) + line.Text + "\n")
		hidden = 0
	}
	return out.String() + hiddenLines(hidden)
}

func hiddenLines(n int) string {
	if n == 0 {
		return ""
	}
	return "-(" + plural(n, "stored line is", "stored lines are") + " hidden)\n"
}
