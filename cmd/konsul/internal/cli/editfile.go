package cli

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/signal"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/cmd/konsul/internal/cli/guard"
	"github.com/neogan74/konsul/internal/bounded"
)

// editFile is the temporary file in which a user edits a value. It has its own private directory,
// so that the editor's backups and swap files are private too, and are removed with it.
type editFile struct {
	// raw turns off keepStyle.
	raw bool
	// original is the value before the edit.
	original []byte

	path string
	// editing is set while the editor runs, and crashed if it has failed.
	editing atomic.Bool
	crashed bool
}

// plainEnding matches the part of a key that can be in a file's name. Editors choose their
// highlighting by it.
var plainEnding = regexp.MustCompile(`[\w.-]{0,64}$`)

func (f *editFile) create(key string) error {
	dir, err := os.MkdirTemp("", "konsul-edit-")
	if err != nil {
		return fmt.Errorf("creating the temporary file: %w", err)
	}
	f.path = filepath.Join(dir, "key-"+plainEnding.FindString(path.Base(key)))
	return nil
}

// catchSignals returns a context that a signal ends instead of the process.
func (f *editFile) catchSignals(parent context.Context) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(parent)
	signals := make(chan os.Signal, 4)
	signal.Notify(signals, append(guard.Signals(), syscall.SIGTERM, syscall.SIGPIPE)...)
	go func() {
		for s := range signals {
			// The terminal sends these to the editor too, for which they may be ordinary keys.
			forEditor := f.editing.Load() && (s == os.Interrupt || s == syscall.SIGQUIT)
			if !forEditor && s != syscall.SIGPIPE { // a closed connection also causes SIGPIPE
				cancel(fmt.Errorf("stopped by a signal (%v)", s))
			}
		}
	}()
	return ctx, func() {
		signal.Stop(signals)
		close(signals)
		cancel(nil)
	}
}

// edit opens a value in the user's editor, and returns the result. If quiet is set, the editor gets
// standard error as its output.
func (f *editFile) edit(ctx context.Context, cmd *cobra.Command, value []byte, quiet bool) ([]byte, error) {
	// A failed write must not cut an earlier edit short.
	next := f.path + ".new"
	err := os.WriteFile(next, value, 0o600)
	if err == nil {
		err = os.Rename(next, f.path)
	}
	if err != nil {
		return nil, fmt.Errorf("writing the temporary file: %w", err)
	}
	line := cmp.Or(strings.TrimSpace(os.Getenv("VISUAL")), strings.TrimSpace(os.Getenv("EDITOR")), defaultEditor)
	editor := editorCommand(ctx, line, f.path)
	editor.WaitDelay = execGrace
	editor.Stdin, editor.Stdout = cmd.InOrStdin(), unescaped(cmd.OutOrStdout())
	editor.Stderr = unescaped(cmd.ErrOrStderr())
	if quiet {
		editor.Stdout = editor.Stderr
	}
	f.editing.Store(true)
	err = editor.Run()
	f.editing.Store(false)
	f.crashed = err != nil
	switch {
	case ctx.Err() != nil:
		return nil, context.Cause(ctx)
	case err != nil:
		return nil, fmt.Errorf("nothing is written, because the editor %q has failed: %w; "+
			"VISUAL or EDITOR chooses another", line, err)
	}
	return f.read(value)
}

// read returns the value in the file, which had the value before.
func (f *editFile) read(before []byte) ([]byte, error) {
	edited, err := bounded.ReadFile(f.path, client.MaxValueLen+int64(len("\r\n")))
	if err != nil || f.raw {
		return edited, err
	}
	return keepStyle(before, edited), nil
}

// hasEdit reports whether the directory may have work of the user.
func (f *editFile) hasEdit() bool {
	if f.hasRescueFiles() {
		return true
	}
	value, err := f.read(f.original)
	if err != nil {
		return !errors.Is(err, fs.ErrNotExist)
	}
	return !bytes.Equal(value, f.original)
}

// hasRescueFiles reports whether a failed editor has left files, in which vim and nano put unsaved
// text when their terminal closes.
func (f *editFile) hasRescueFiles() bool {
	files, _ := os.ReadDir(filepath.Dir(f.path)) // without a directory there is nothing to keep
	for _, file := range files {
		if f.crashed && file.Name() != filepath.Base(f.path) {
			return true
		}
	}
	return false
}

// keptNote tells the user where the edit is.
func (f *editFile) keptNote() string {
	note := "your edit is kept in " + f.path
	if f.hasRescueFiles() {
		note += ", or in the editor's files next to it"
	}
	return note + "\ndelete that directory when you are done, because the value may be a secret"
}

func (f *editFile) remove() error { return os.RemoveAll(filepath.Dir(f.path)) }

// keepStyle reverts what editors change unasked: they add a byte order mark or a final newline, or
// convert the line endings. A newline would become part of a password or an address.
func keepStyle(before, edited []byte) []byte {
	const byteOrderMark = "\ufeff"
	old, text := string(before), string(edited)
	if !strings.HasPrefix(old, byteOrderMark) {
		text = strings.TrimPrefix(text, byteOrderMark)
	}
	lf := strings.ReplaceAll(text, "\r\n", "\n")
	switch strings.Count(old, "\r\n") {
	case 0:
		text = lf
	case strings.Count(old, "\n"):
		text = strings.ReplaceAll(lf, "\n", "\r\n")
	}
	isNewFile := old == "" && strings.Count(text, "\n") > 1
	if cut, found := strings.CutSuffix(text, "\n"); found && !strings.HasSuffix(old, "\n") && !isNewFile {
		text = cut
		if !strings.HasSuffix(old, "\r") {
			text = strings.TrimSuffix(text, "\r")
		}
	}
	return []byte(text)
}
