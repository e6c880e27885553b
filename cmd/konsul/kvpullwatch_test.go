package main

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/security/login/logintest"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/server/servertest"
)

// watch starts `kv pull --watch`, and returns its output. The end of the test also stops it.
func (p *pullTest) watch(flags ...string) (output *testkit.Log, stop func()) {
	output = &testkit.Log{}
	args := append(p.args("pull", flags...), "--watch")
	ctx, cancel := context.WithCancel(p.Context())
	exit := make(chan int, 1)
	go func() {
		exit <- run(ctx, args, program{stdin: strings.NewReader(""), stdout: output, stderr: output}, func() {})
	}()
	stop = sync.OnceFunc(func() {
		cancel()
		require.Zero(p, <-exit, output.String())
	})
	p.Cleanup(stop)
	return output, stop
}

func (p *pullTest) awaitFiles(want files) {
	p.Helper()
	testkit.Eventually(p, fmt.Sprint("the files ", want), func() error {
		if got := p.files(); !maps.Equal(got, want) {
			return fmt.Errorf("they are %v", got)
		}
		return nil
	})
}

func (p *pullTest) awaitText(output *testkit.Log, text string) {
	p.Helper()
	testkit.Eventually(p, text, func() error {
		if !strings.Contains(output.String(), text) {
			return fmt.Errorf("the output is %s", output)
		}
		return nil
	})
}

func TestPullWatchOutlastsOutages(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	p := newPullTest(t)
	p.put(files{"a": "1", "b": "1"})
	p.node.Stop()
	output, stop := p.watch("--prune")
	p.awaitText(output, "the files stay as they are; trying again")
	p.node.Start()
	p.awaitFiles(files{"a": "1", "b": "1"})
	require.Contains(t, p.kv("pull", 1), "another `konsul kv pull` uses this directory")
	p.kv("pull", 1, "--watch")
	stop()

	output, _ = p.watch("--prune")
	p.awaitText(output, "2 unchanged")
	p.node.Stop()
	p.awaitText(output, "the files stay as they are; trying again")
	require.Equal(t, files{"a": "1", "b": "1"}, p.files())
	p.node.Start()
	p.delete("b")
	p.awaitFiles(files{"a": "1"})

	require.NoError(t, os.Rename(p.dir, p.dir+".old"))
	p.put(files{"c": "1"})
	p.awaitFiles(files{"a": "1", "c": "1"})
}

func TestPullWatchOutlastsARefusedTokenAndALostPermission(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	p := newPullTest(t, servertest.WithTokens())
	p.put(files{"a": "1", "secret": "1"})
	p.allow(map[string]client.Level{"app/": "read"})
	id := p.useReader()
	output, _ := p.watch("--prune")
	p.awaitFiles(files{"a": "1", "secret": "1"})

	require.NoError(t, p.node.Client().ACL().DeleteToken(t.Context(), id))
	p.awaitText(output, "the files stay as they are")
	p.put(files{"a": "2"})
	require.Equal(t, files{"a": "1", "secret": "1"}, p.files())
	p.useReader()
	p.awaitFiles(files{"a": "2", "secret": "1"})

	p.allow(map[string]client.Level{"app/": "read", "app/secret": "deny"})
	p.awaitText(output, "the token may not read")
	p.put(files{"a": "3", "secret": "3"})
	p.awaitFiles(files{"a": "3", "secret": "1"})
	p.allow(map[string]client.Level{"app/": "read"})
	p.awaitFiles(files{"a": "3", "secret": "3"})
	p.awaitText(output, "resolved")
	require.Len(t, output.Lines("the token may not read"), 1)
}

func TestPullWatchLogsInOnceItsJWTIsValid(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	p := newPullTest(t, servertest.WithTokens())
	issuer := logintest.New()
	_, err := p.node.Client().ACL().SetLoginRule(t.Context(), "pods", apitest.LoginRule(issuer, "read-only"))
	require.NoError(t, err)
	p.put(files{"a": "1"})
	jwt := tempFile(t, logintest.New().JWT("job", nil))
	output, _ := p.watch("--login-rule=pods", "--jwt-file="+jwt)
	p.awaitText(output, "logging in")
	require.NoError(t, os.WriteFile(jwt, []byte(issuer.JWT("job", nil)), 0o600))
	p.awaitFiles(files{"a": "1"})
}

func TestPullRunsItsCommandOnceForEachChange(t *testing.T) {
	p := newPullTest(t)
	t.Setenv("KONSUL_TOKEN", "secret")
	t.Setenv("COPY", p.dir)
	const show = `--exec=echo "ran $(cat "$COPY/a")$KONSUL_TOKEN."`
	p.put(files{"a": "1"})
	require.Contains(t, p.kv("pull", 0, show), "ran 1.")
	p.put(files{"a": "1"})
	require.NotContains(t, p.kv("pull", 0, show), "ran")

	// A change stays pending until a command succeeds.
	p.put(files{"a": "2"})
	require.Contains(t, p.kv("pull", 1, "--exec=exit 7"), "the command of --exec has failed: exit status 7")
	require.Contains(t, p.kv("pull", 1, "--exec=sleep 3600", "--exec-timeout=10ms"), "was stopped after 10ms")
	require.Contains(t, p.kv("pull", 0, show), "ran 2.")
	require.NotContains(t, p.kv("pull", 0, show), "ran")

	p.put(files{"a": "3", ".bad": ""})
	require.Contains(t, p.kv("pull", 1, show), "ran 3.", "a bad key must not stop the updates")
}

func TestPullWatchRepeatsAFailedCommand(t *testing.T) {
	testkit.Long(t)
	p := newPullTest(t)
	ready := filepath.Join(t.TempDir(), "ready")
	t.Setenv("READY", ready)
	p.put(files{"a": "1"})
	output, _ := p.watch(`--exec=test -e "$READY" && echo reloaded`)
	p.awaitText(output, "has failed")
	require.NoError(t, os.WriteFile(ready, nil, 0o600))
	p.awaitText(output, "reloaded")
}

// Each transaction gives all keys one value, and replaces a key with another one.
func TestPullWatchShowsWholeFilesAndItsCommandWholeStates(t *testing.T) {
	testkit.Long(t)
	p := newPullTest(t)
	t.Setenv("COPY", p.dir)
	const size, rounds = 64 << 10, 40
	output, stop := p.watch("--prune",
		`--exec=cd "$COPY"; echo "state $(ls | wc -l | xargs) $(cut -c1-3 * | sort -u | xargs)."`)
	var reader sync.WaitGroup
	ctx, cancel := context.WithCancel(t.Context())
	defer reader.Wait()
	defer cancel()
	reader.Go(func() {
		for ctx.Err() == nil {
			content, err := os.ReadFile(filepath.Join(p.dir, "a"))
			if err == nil && len(content) != size {
				t.Errorf("a reader saw %d of %d bytes", len(content), size)
				return
			}
		}
	})
	for round := 100; round <= 100+rounds; round++ {
		number := strconv.Itoa(round)
		value := []byte(number + strings.Repeat(" ", size-len(number)-1) + "\n")
		_, err := p.node.Client().Txn().Then(client.OpSet("app/a", value), client.OpSet("app/z", value),
			client.OpSet("app/"+number, value), client.OpDelete("app/"+strconv.Itoa(round-1))).Commit(t.Context())
		require.NoError(t, err)
		if round%4 == 0 {
			p.awaitText(output, number+".")
		}
	}
	stop()
	for _, line := range output.Lines("state") {
		require.Regexp(t, `^state 3 \d+\.\s*$`, line)
	}
}
