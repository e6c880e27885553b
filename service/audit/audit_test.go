package audit

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

func TestMain(m *testing.M) { testkit.Main(m) }

func open(t *testing.T, path string, required bool) *Log {
	t.Helper()
	l := Open(Config{
		Path:       path,
		Required:   required,
		Logger:     hclog.NewNullLogger(),
		Registerer: prometheus.NewRegistry(),
	})
	t.Cleanup(func() {
		select {
		case <-l.stop:
		default:
			l.Close()
		}
	})
	return l
}

func has(path, text string) func() bool {
	return func() bool {
		b, _ := os.ReadFile(path)
		return string(b) == text
	}
}

// A file that log rotation moves gets no more lines, and no line is lost or torn.
func TestAMovedFileIsReplaced(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "audit.log")
		l := open(t, path, true)
		l.Write("", []byte("one\n"), false)
		testkit.Until(t, "the first line", has(path, "one\n"))
		require.NoError(t, os.Rename(path, path+".1"))
		l.Write("", []byte("two\n"), false)
		testkit.Until(t, "the next line in a new file", has(path, "two\n"))
		require.True(t, has(path+".1", "one\n")())
		info, err := os.Stat(path)
		require.NoError(t, err)
		require.Equal(t, os.FileMode(0o600), info.Mode().Perm())
		l.Write("", []byte("three\n"), false)
		l.Close()
		require.True(t, has(path, "two\nthree\n")(), "Close writes what is queued")
	})
}

// While the file cannot be opened lines are kept, and written later. Only a required log refuses
// writes.
func TestAFileThatCannotBeOpened(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		dir := filepath.Join(t.TempDir(), "not there yet")
		path := filepath.Join(dir, "audit.log")
		for _, required := range []bool{false, true} {
			l := open(t, path, required)
			testkit.Until(t, "the error", func() bool { return l.Trouble() != nil })
			require.ErrorContains(t, l.Trouble(), path)
			require.Equal(t, required, l.Ready("") != nil)
			l.Write("", []byte("kept\n"), false)
			require.NoError(t, os.Mkdir(dir, 0o700))
			testkit.Until(t, "the line", has(path, "kept\n"))
			testkit.Until(t, "the end of the error", func() bool { return l.Trouble() == nil && l.Ready("") == nil })
			require.NoError(t, os.RemoveAll(dir))
		}
	})
}

// A file that hangs delays nobody and takes no more memory than the queue. Neither refusals nor
// the writes of one token make the writes of others fail.
func TestAFileThatHangs(t *testing.T) {
	path := filepath.Join(t.TempDir(), "pipe")
	require.NoError(t, syscall.Mkfifo(path, 0o600))
	l := open(t, path, true)
	held := func() int {
		l.mu.Lock()
		defer l.mu.Unlock()
		return l.regular.size + l.optional.size
	}
	line := append(bytes.Repeat([]byte("x"), MaxLine-1), '\n')
	for range maxQueue / MaxLine {
		l.Write("", line, true)
	}
	refusals := held() + MaxLine
	l.Write("other", line, true)
	require.Equal(t, refusals, held(), "the refusal of another token has its line")
	require.Less(t, refusals, maxOptional)
	require.NoError(t, l.Ready(""))
	for l.Ready("busy") == nil {
		l.Write("busy", line, false)
	}
	require.NoError(t, l.Ready("other"))
	for range maxQueue / MaxLine {
		l.Write("", line, false)
	}
	require.Equal(t, maxQueue+refusals, held())
	require.Error(t, l.Ready(""))

	reader, err := os.Open(path)
	require.NoError(t, err)
	defer reader.Close()
	got := make([]byte, maxQueue+refusals)
	for at := 0; at < len(got); {
		n, err := reader.Read(got[at:])
		require.NoError(t, err)
		at += n
	}
	require.Equal(t, len(got)/MaxLine, bytes.Count(got, line), "every line that had a place is complete")
	testkit.Until(t, "a ready log", func() bool { return l.Ready("") == nil && l.Trouble() == nil })
}

// A full disk takes a part of a line. The line is complete in the end, also if the file was moved
// meanwhile.
func TestAFullDisk(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "audit.log")
		require.NoError(t, os.Symlink("/dev/full", path))
		l := open(t, path, true)
		l.Write("", []byte("kept\n"), false)
		testkit.Until(t, "the error of the full disk", func() bool { return l.Ready("") != nil })
		require.ErrorIs(t, l.Trouble(), syscall.ENOSPC)
		require.NoError(t, os.Remove(path))
		testkit.Until(t, "the line", has(path, "kept\n"))
	})
}

func TestNoLog(t *testing.T) {
	var l *Log
	require.NoError(t, l.Ready(""))
	require.NoError(t, l.Trouble())
	l.Close()
}

func BenchmarkWrite(b *testing.B) {
	l := Open(Config{Path: os.DevNull, Logger: hclog.NewNullLogger(), Registerer: prometheus.NewRegistry()})
	defer l.Close()
	line := []byte(strings.Repeat("x", 250) + "\n")
	b.ReportAllocs()
	for b.Loop() {
		l.Write("", line, false)
	}
}

func TestLongLinesWaitForTheFile(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "later", "audit")
		l := open(t, path, true)
		long := func(dst []byte) []byte { return append(append(dst, make([]byte, maxAhead)...), '\n') }
		require.NoError(t, l.WriteLong(t.Context(), "", long))
		require.ErrorIs(t, l.WriteLong(t.Context(), "", long), os.ErrNotExist)

		require.NoError(t, os.Mkdir(filepath.Dir(path), 0o700))
		time.Sleep(2 * retryEvery)
		for range 3 {
			require.NoError(t, l.WriteLong(t.Context(), "", long))
		}
		l.Close()
		info, err := os.Stat(path)
		require.NoError(t, err)
		require.EqualValues(t, 4*(maxAhead+1), info.Size())
	})
}
