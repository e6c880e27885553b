//go:build e2e

package fault

import (
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

// pullTest copies the prefix app/ of a node to a directory with `konsul kv pull`.
type pullTest struct {
	testing.TB
	node   *harness.Node
	client *client.Client
	dir    string
}

func newPullTest(t testing.TB, dir string) *pullTest {
	t.Helper()
	node := harness.Start(t, harness.Options{}).Nodes[0]
	c, err := client.New(client.Config{Addresses: []string{node.HTTP}})
	must(t, err)
	return &pullTest{TB: t, node: node, client: c, dir: dir}
}

func (p *pullTest) put(values map[string]string) {
	p.Helper()
	items := map[string][]byte{}
	for name, value := range values {
		items["app/"+name] = []byte(value)
	}
	_, err := p.client.BatchSet(p.Context(), items)
	must(p, err)
}

func (p *pullTest) command(flags ...string) *exec.Cmd {
	args := []string{
		"kv", "pull", "--prefix=app/", p.dir, "--prune", "--exec=echo reloaded", "--http-addr=" + p.node.HTTP,
	}
	return exec.Command(p.node.Binary(), append(args, flags...)...)
}

func (p *pullTest) pull(code int) string {
	p.Helper()
	cmd := p.command()
	out, _ := cmd.CombinedOutput()
	require.Equal(p, code, cmd.ProcessState.ExitCode(), "%s", out)
	return string(out)
}

// watch starts a pull with --watch. await waits until its output has a text.
func (p *pullTest) watch() (output *testkit.Log, await func(text string)) {
	output = &testkit.Log{}
	cmd := p.command("--watch")
	cmd.Stdout, cmd.Stderr = output, output
	must(p, cmd.Start())
	p.Cleanup(func() {
		must(p, cmd.Process.Signal(syscall.SIGTERM))
		require.NoError(p, cmd.Wait(), output.String())
	})
	return output, func(text string) {
		p.Helper()
		testkit.Eventually(p, text, func() error {
			if !strings.Contains(output.String(), text) {
				return fmt.Errorf("the output is %s", output)
			}
			return nil
		})
	}
}

// files returns the content of the files, without the metadata.
func (p *pullTest) files() map[string]string {
	p.Helper()
	found := map[string]string{}
	must(p, fs.WalkDir(os.DirFS(p.dir), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() || strings.HasPrefix(name, ".konsul-pull/") {
			return err
		}
		content, err := os.ReadFile(filepath.Join(p.dir, name))
		found[name] = string(content)
		return err
	}))
	return found
}

// The disk has space for some files of a change, but not for all.
func TestPullOnAFullDiskKeepsTheLastCopy(t *testing.T) {
	harness.Parallel(t)
	p := newPullTest(t, newMemoryDir(t, 1))
	old := map[string]string{"a": "old", "gone": "old", "z": "old"}
	p.put(old)
	p.pull(0)
	ballast := p.dir + ".ballast"
	must(t, os.WriteFile(ballast, make([]byte, 800<<10), 0o600))
	changed := map[string]string{"a": "new", "new/key": "new", "z": strings.Repeat("z", 400<<10)}
	p.put(changed)
	_, err := p.client.Delete(t.Context(), "app/gone")
	must(t, err)

	require.Contains(t, p.pull(1), "no space left on device")
	require.NoDirExists(t, filepath.Join(p.dir, ".konsul-pull", "staging"))
	output, await := p.watch()
	await("no space left on device")
	require.Equal(t, old, p.files())
	require.NotContains(t, output.String(), "reloaded")

	must(t, os.Remove(ballast))
	await("reloaded")
	require.Equal(t, changed, p.files())
	require.Len(t, output.Lines("no space"), 1)
}

// The files fit, but the directories that the commit creates for them do not.
func TestPullWithoutInodesKeepsTheLastCopy(t *testing.T) {
	harness.Parallel(t)
	p := newPullTest(t, newMemoryDir(t, 1))
	must(t, sh("mount -o remount,nr_inodes=30 %s", filepath.Dir(p.dir)))
	old := map[string]string{"a": "old"}
	p.put(old)
	p.pull(0)
	p.put(map[string]string{"a": "new", "b": "new", strings.Repeat("d/", 40) + "key": "new"})
	require.Contains(t, p.pull(1), `creating "`)
	require.Equal(t, old, p.files())
	require.NoDirExists(t, filepath.Join(p.dir, "d"))

	_, err := p.client.DeletePrefix(t.Context(), "app/d/")
	must(t, err)
	require.Contains(t, p.pull(0), "2 files written")
}

func TestPulledFilesSurviveAPowerCut(t *testing.T) {
	harness.Parallel(t)
	d := newDisk(t, "ext4", 64)
	p := newPullTest(t, filepath.Join(d.mount, "copy"))
	for _, value := range []string{"created", "replaced"} {
		want := map[string]string{"a": value, "db/host": value}
		p.put(want)
		p.pull(0)
		must(t, d.cutPower())
		must(t, d.replug())
		require.Equal(t, want, p.files())
	}
}

func BenchmarkPullOf100000Keys(b *testing.B) {
	const keys, batch = 100_000, 1000
	p := newPullTest(b, filepath.Join(b.TempDir(), "copy"))
	for folder := range keys / batch {
		values := map[string]string{}
		for i := range batch {
			values[fmt.Sprintf("%d/%d", folder, i)] = strings.Repeat("v", 100)
		}
		p.put(values)
	}
	begin := time.Now()
	require.Contains(b, p.pull(0), "100000 files written")
	b.ReportMetric(time.Since(begin).Seconds(), "s/first")
	begin = time.Now()
	_, await := p.watch()
	await("100000 unchanged")
	b.ReportMetric(time.Since(begin).Seconds(), "s/restart")
	begin = time.Now()
	p.put(map[string]string{"0/0": "changed"})
	await("1 file written")
	b.ReportMetric(time.Since(begin).Seconds(), "s/change")
}
