package cli

import (
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"sync"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/mattn/go-isatty"

	"github.com/neogan74/konsul/client/wire"
)

// IsTerminal reports whether file is a terminal.
func IsTerminal(file *os.File) bool {
	return isatty.IsTerminal(file.Fd()) || isatty.IsCygwinTerminal(file.Fd())
}

// isTerminal reports whether w is a terminal.
func isTerminal(w io.Writer) bool {
	file, ok := unescaped(w).(*os.File)
	return ok && IsTerminal(file)
}

// escapingWriter is the output of every command on a terminal. Anyone who may write a key can store
// control sequences that hide lines of the output or replace the operator's clipboard. The writer
// shows them as text. It is safe for concurrent use.
type escapingWriter struct {
	terminal io.Writer

	mu sync.Mutex
	// partial has the first bytes of a character that the next write may complete.
	partial []byte
	// previous is the last character that was shown.
	previous rune
}

// escapeOnTerminal returns an escapingWriter for a terminal, and w itself for a pipe or a file.
// Call flush after the last write.
func escapeOnTerminal(w io.Writer) (_ io.Writer, flush func()) {
	if !isTerminal(w) {
		return w, func() {}
	}
	e := &escapingWriter{terminal: w}
	return e, e.flush
}

// unescaped returns the terminal behind w, for a progress line or a child process.
func unescaped(w io.Writer) io.Writer {
	if e, ok := w.(*escapingWriter); ok {
		return e.terminal
	}
	return w
}

// Write implements io.Writer.
func (e *escapingWriter) Write(p []byte) (int, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	text := string(e.partial) + string(p)
	end := max(len(text)-utf8.UTFMax, 0)
	for utf8.FullRuneInString(text[end:]) {
		end++
	}
	e.partial = []byte(text[end:])
	shown := escapeAfter(e.previous, text[:end])
	if shown != "" {
		e.previous, _ = utf8.DecodeLastRuneInString(shown)
	}
	_, err := io.WriteString(e.terminal, shown)
	if err != nil {
		return 0, err
	}
	return len(p), nil
}

func (e *escapingWriter) flush() {
	e.mu.Lock()
	defer e.mu.Unlock()
	if len(e.partial) > 0 {
		_, _ = io.WriteString(e.terminal, escapeControls(string(e.partial))) // the command has ended
	}
}

// escapeControls replaces invalid UTF-8, and the characters that a terminal would interpret or
// hide, with escapes such as \x1b. It keeps tabs and newlines.
func escapeControls(text string) string { return escapeAfter(0, text) }

// escapeAfter is escapeControls for a text that follows a character. Invisible characters such as
// joiners belong to emoji and to other scripts. After ASCII they are stray, so they are escaped.
func escapeAfter(previous rune, text string) string {
	if !strings.ContainsFunc(text, func(r rune) bool { return r > '~' || (r < ' ' && r != '\t' && r != '\n') }) {
		return text
	}
	var out strings.Builder
	for char := range strings.SplitSeq(text, "") {
		r, _ := utf8.DecodeRuneInString(char)
		stray := previous < utf8.RuneSelf && unicode.Is(unicode.Cf, r)
		previous = 0 // an escape is ASCII
		switch {
		case wire.Printable(char) && !stray, r == '\t', r == '\n':
			out.WriteString(char)
			previous = r
		case !utf8.ValidString(char), r < ' ':
			out.WriteString(strings.Trim(strconv.Quote(char), `"`))
		default: // JSON can have these characters, and must stay valid
			for _, unit := range utf16.AppendRune(nil, r) {
				fmt.Fprintf(&out, `\u%04x`, unit)
			}
		}
	}
	return out.String()
}
