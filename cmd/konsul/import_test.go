package main

import (
	"context"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	fsmcommand "github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/raftstore"
)

// importTest is a node whose writes can fail.
type importTest struct {
	*apitest.Server
	t *testing.T
	// failIn makes the write with this number fail; 1 = the next.
	failIn atomic.Int32
	// failure is the error of that write.
	failure error
}

func newImportTest(t *testing.T) *importTest {
	t.Helper()
	i, local := &importTest{t: t, failure: raftstore.ErrOutcomeUnknown}, apitest.NewLocal(t)
	local.BeginLargeChange()
	i.Server = apitest.Start(t, apitest.Config{}, &apitest.Node{
		Node: local,
		ApplyFunc: func(ctx context.Context, p raftstore.Proposal) (*fsmcommand.Result, error) {
			if i.failIn.Add(-1) == 0 {
				return nil, i.failure
			}
			return local.Apply(ctx, p)
		},
	}, nil)
	return i
}

// flagsDocument has the keys from flags/FIRST up to flags/END, which is not included.
func flagsDocument(first, end int, value string) string {
	var keys []string
	for n := first; n < end; n++ {
		keys = append(keys, fmt.Sprintf(`"flags/%05d":%q`, n, value))
	}
	return `{"kv":{` + strings.Join(keys, ",\n") + "}}"
}

func (i *importTest) file(text string) string {
	name := filepath.Join(i.t.TempDir(), "data.json")
	require.NoError(i.t, os.WriteFile(name, []byte(text), 0o600))
	return name
}

func (i *importTest) exits(line string, code int, text string) string {
	i.t.Helper()
	return exits(i.t, line+" --http-addr "+i.URL, code, text)
}

// undoes runs the first `konsul kv undo` in output.
func (i *importTest) undoes(output string) {
	i.t.Helper()
	exits(i.t, regexp.MustCompile(`kv undo \d+ --http-addr [\w:/.]+`).FindString(output), 0, "is undone")
}

// wantValues checks how many keys have each value.
func (i *importTest) wantValues(want map[string]int) {
	i.t.Helper()
	var doc struct{ KV map[string]string }
	apitest.Parse(i.t, i.Get("/export").Want(200).Body, &doc)
	got := map[string]int{}
	for value := range maps.Values(doc.KV) {
		got[value]++
	}
	require.Equal(i.t, want, got)
}

func TestAnImportCountsWhatItOverwritesAndHasOneUndo(t *testing.T) {
	t.Parallel()
	i := newImportTest(t)
	i.Post("/import", flagsDocument(0, 2500, "right")).Want(200)
	i.Put("/kv/flags/01200", "wrong").Want(200)
	file := i.file(flagsDocument(1200, 3300, "wrong"))
	plan := i.exits("import --dry-run "+file, 0, "would create 800 keys, overwrite 1299 and leave 1 unchanged")
	require.Regexp(t, `overwrite +flags/01201 +replaces change`, plan)
	done := i.exits("import "+file, 0, "800 keys created, 1299 overwritten, 1 unchanged")
	require.NotContains(t, i.exits("import "+file, 0, "2100 unchanged"), "undo")
	i.Put("/kv/flags/00001", "later").Want(200)
	i.undoes(done)
	i.wantValues(map[string]int{"right": 2498, "later": 1, "wrong": 1})

	services := i.file(`{"services":{"web":{"address":"h","port":1}}}`)
	require.NotContains(t, i.exits("import "+services, 0, "services and nodes have no undo"), "already")
	i.exits("import --dry-run "+services, 0, "1 service exists already")
}

func TestAnImportOfAnInvalidFileWritesNothing(t *testing.T) {
	t.Parallel()
	i := newImportTest(t)
	good := flagsDocument(0, 3000, "new")
	consul := "[" + regexp.MustCompile(`("flags/\d+"):"new"`).ReplaceAllString(good[7:len(good)-2], `{"key":$1}`)
	for _, text := range []string{
		good[:len(good)*9/10], consul, strings.Replace(good, "02900", "00001", 1),
		good[:len(good)-1] + `,"services":{"web":{}}}`,
	} {
		file := i.file(text)
		require.NotContains(t, i.exits("import "+file, 2, ""), "may be written")

		stdin, err := os.Open(file)
		require.NoError(t, err)
		var out strings.Builder
		args := []string{"import", "-", "--http-addr", i.URL}
		require.Equal(t, 2, run(t.Context(), args, program{stdin: stdin, stdout: &out, stderr: &out}, func() {}))
		require.NoError(t, stdin.Close())
	}
	i.wantValues(map[string]int{})
	i.exits("import "+i.file(consul+"]"), 0, "3000 keys created")
}

func TestAnInterruptedImportCanBeFinishedOrUndone(t *testing.T) {
	t.Parallel()
	i := newImportTest(t)
	i.Post("/import", flagsDocument(0, 100, "old")).Want(200)
	text := flagsDocument(0, 3000, "new")
	file := i.file(text)

	i.failIn.Store(3)
	i.undoes(i.exits("import "+file, 1, "is unfinished"))
	i.wantValues(map[string]int{"old": 100})

	failed := exitsWithInput(t, text[:len(text)-1], "import - --http-addr "+i.URL, 2, "is unfinished")
	i.wantValues(map[string]int{"new": 2048})
	done := i.exits("import "+file+" "+regexp.MustCompile(`--keep-after \d+`).FindString(failed), 0,
		"2900 keys created, 100 overwritten")
	i.wantValues(map[string]int{"new": 3000})
	i.undoes(done)
	i.wantValues(map[string]int{"old": 100})
}

func TestAnInterruptEndsAnImportFromASilentPipe(t *testing.T) {
	t.Parallel()
	i := newImportTest(t)
	stdin, producer := io.Pipe()
	defer producer.Close()
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	out := &testkit.Log{}
	var code atomic.Int32
	go func() {
		args := []string{"import", "-", "--http-addr", i.URL}
		code.Store(int32(run(ctx, args, program{stdin: stdin, stdout: out, stderr: out}, func() {})))
	}()
	_, err := io.WriteString(producer, flagsDocument(0, 3000, strings.Repeat("v", 100)))
	require.NoError(t, err)
	testkit.Until(t, "the first part", func() bool { return i.Get("/kv/flags/00000").Status == 200 })
	interrupt()
	testkit.Until(t, "the end of the command", func() bool { return code.Load() != 0 })
	require.Contains(t, out.String(), "some keys may be written")
}
