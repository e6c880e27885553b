//go:build e2e

package fault

import (
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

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

// pullWatch is the output and the process of a pull with --watch.
type pullWatch struct {
	testkit.Log
	pid int
}

// watch starts a pull with --watch. await waits until its output has a text.
func (p *pullTest) watch() (output *pullWatch, await func(text string)) {
	output = &pullWatch{}
	cmd := p.command("--watch")
	cmd.Stdout, cmd.Stderr = output, output
	must(p, cmd.Start())
	output.pid = cmd.Process.Pid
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

// A few files are synced one by one, and many with the whole file system.
func TestPulledFilesSurviveAPowerCut(t *testing.T) {
	harness.Parallel(t)
	d := newDisk(t, "ext4", 64)
	p := newPullTest(t, filepath.Join(d.mount, "copy"))
	for _, folders := range []int{1, 300} {
		for _, value := range []string{"created", "replaced"} {
			want := map[string]string{"a": value}
			for i := range folders {
				want[fmt.Sprintf("db%d/main/host", i)] = value
			}
			p.put(want)
			p.pull(0)
			must(t, d.cutPower())
			must(t, d.replug())
			require.Equal(t, want, p.files())
		}
	}
}

// pullShapes name the key with a number.
var pullShapes = map[string]func(int) string{
	"flat":    func(i int) string { return fmt.Sprintf("%06d", i) },
	"folders": func(i int) string { return fmt.Sprintf("%d/%d", i/1000, i) },
	"deep":    func(i int) string { return strings.Join(strings.Split(fmt.Sprintf("%06d", i), ""), "/") },
}

// fill writes a multiple of 1,000 keys.
func (p *pullTest) fill(keys int, name func(int) string, value string) {
	p.Helper()
	for first := 0; first < keys; first += 1000 {
		values := map[string]string{}
		for i := range 1000 {
			values[name(first+i)] = value
		}
		p.put(values)
	}
}

// systemCalls counts, by name, the system calls for files that a pull makes.
func (p *pullTest) systemCalls() (calls map[string]int, total int) {
	p.Helper()
	summary := filepath.Join(p.TempDir(), "summary")
	trace := []string{"-f", "-c", "-U", "name,calls", "-e", "trace=%file,%desc", "-o", summary}
	out, err := exec.Command("strace", append(trace, p.command().Args...)...).CombinedOutput()
	require.NoError(p, err, "%s", out)
	text, err := os.ReadFile(summary)
	must(p, err)
	calls = map[string]int{}
	for line := range strings.Lines(string(text)) {
		var name string
		var count int
		if _, err := fmt.Sscan(line, &name, &count); err == nil {
			calls[name] = count
		}
	}
	return calls, calls["total"]
}

func TestPullMakesFewSystemCallsForEachFile(t *testing.T) {
	if _, err := exec.LookPath("strace"); err != nil {
		t.Skip("strace is not installed")
	}
	harness.Parallel(t)
	const keys = 2000
	for shape, name := range pullShapes {
		t.Run(shape, func(t *testing.T) {
			p := newPullTest(t, newMemoryDir(t, 64))
			for _, step := range []struct {
				value   string
				perFile int
			}{{"created", 8}, {"created", 6}, {"replaced", 13}} {
				p.fill(keys, name, step.value)
				calls, total := p.systemCalls()
				require.Greater(t, total, keys, calls)
				require.Less(t, total, step.perFile*keys, calls)
				require.Less(t, calls["fsync"], 256, calls)
			}
		})
	}
}

// cpu runs a command, and returns the CPU seconds that it and the node have used.
func (p *pullTest) cpu(cmd *exec.Cmd) float64 {
	p.Helper()
	syscall.Sync() // the command must not pay for earlier writes
	before := p.node.CPU()
	out, err := cmd.CombinedOutput()
	require.NoError(p, err, "%s", out)
	return (p.node.CPU() - before + cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()).Seconds()
}

// BenchmarkPull compares the CPU time for 200,000 values of 100 bytes with that of `tar -x` and a
// sync of the same files.
func BenchmarkPull(b *testing.B) {
	const keys, changes = 200_000, 20
	for _, shape := range slices.Sorted(maps.Keys(pullShapes)) {
		b.Run(shape, func(b *testing.B) {
			scratch, name := b.TempDir(), pullShapes[shape]
			p := newPullTest(b, filepath.Join(scratch, "copy"))
			p.fill(keys, name, strings.Repeat("v", 100))
			first := p.cpu(p.command())
			b.ReportMetric(first, "s/first")
			b.ReportMetric(p.cpu(p.command()), "s/again")
			must(b, sh("cd %s && mkdir tar && tar -cf files.tar --sort=name copy", scratch))
			untar := exec.Command("sh", "-c", "tar -xf files.tar -C tar && sync -f tar")
			untar.Dir = scratch
			b.ReportMetric(first/p.cpu(untar), "first/tar")

			watch, await := p.watch()
			await(fmt.Sprint(keys, " unchanged"))
			before, err := harness.ProcessCPU(watch.pid)
			must(b, err)
			for i := range changes {
				p.put(map[string]string{fmt.Sprint("new", i): "changed"})
				await(fmt.Sprint("1 file written, 0 deleted, ", keys+i, " unchanged"))
			}
			after, err := harness.ProcessCPU(watch.pid)
			must(b, err)
			b.ReportMetric((after-before).Seconds()*1000/changes, "ms/change")
		})
	}
}
