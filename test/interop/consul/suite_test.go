// Package suite runs the tests of Consul's own Go client against Konsul. README.md says how.
package suite

import (
	"bytes"
	"encoding/json"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	_ "github.com/hashicorp/consul/api" // these imports keep the modules in go.mod
	_ "github.com/hashicorp/consul/api/watch"

	"github.com/neogan74/konsul/test/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

// module has the packages whose tests run here.
const module = "github.com/hashicorp/consul/"

// packages are the names of these packages in the lists.
var packages = map[string]string{"api": module + "api", "watch": module + "api/watch"}

// listed is a line of a list: a test of one of the packages.
type listed struct{ pkg, name string }

func readList(t *testing.T, file string) (all []listed) {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(text)) {
		test, _, _ := strings.Cut(line, "#")
		if f := strings.Fields(test); len(f) == 2 {
			all = append(all, listed{f[0], f[1]})
		}
	}
	return all
}

// command returns the output of a program that must succeed.
func command(t *testing.T, name string, args ...string) string {
	t.Helper()
	var stderr bytes.Buffer
	cmd := exec.Command(name, args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, stderr.Bytes())
	}
	return strings.TrimSpace(string(out))
}

var only = flag.String("only", "", "TestClient runs only the tests that have this in their name")

// TestClient runs the tests of allowed.txt.
//
// Tests share a process, and one process runs at a time. Each process reserves one of 15 blocks of
// ports at random, and panics if ten tries fail (sdk/freeport). So processes side by side fail now
// and then.
func TestClient(t *testing.T) {
	t.Setenv("KONSUL_TEST_BINARY", harness.Binary(t, harness.Plain)) // ./consul starts it
	bin := t.TempDir()
	command(t, "go", "build", "-o", bin, "./consul")
	t.Setenv("PATH", bin+string(os.PathListSeparator)+os.Getenv("PATH"))
	groups := map[group][]string{}
	for _, test := range readList(t, "allowed.txt") {
		g := group{test.pkg, 8}
		if slices.Contains(timed, test.name) {
			g.parallel = 1
		}
		if strings.Contains(test.name, *only) {
			groups[g] = append(groups[g], test.name)
		}
	}
	if len(groups) == 0 {
		t.Fatalf("no test of allowed.txt has %q in its name", *only)
	}
	for g, names := range groups {
		g.mustPass(t, names)
	}
}

// timed are tests that allow a request a second or less. They run while no other nodes start.
var timed = []string{
	"TestAPI_LockOneShot", "TestAPI_SemaphoreOneShot", "TestAPI_LockForceInvalidate",
	"TestAPI_SemaphoreForceInvalidate", "TestAPI_SessionRenewPeriodic_Cancel",
}

// group is a process that runs tests of a package, so many at a time.
type group struct {
	pkg      string
	parallel int
}

// mustPass runs the named tests. A test that is skipped or does not exist counts as failed.
func (g group) mustPass(t *testing.T, names []string) {
	pkg := packages[g.pkg]
	cmd := exec.CommandContext(t.Context(), "go", "test", "-json", "-vet=off", "-count=1",
		"-parallel", strconv.Itoa(g.parallel), "-timeout=5m",
		"-run", "^("+strings.Join(names, "|")+")$", pkg)
	cmd.Env = append(slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "CONSUL_") }),
		"TMPDIR="+t.TempDir())
	events, err := cmd.CombinedOutput()
	passed, output := map[string]bool{}, map[string][]byte{}
	for line := range bytes.Lines(events) {
		var e struct{ Action, Test, Output string }
		if json.Unmarshal(line, &e) != nil {
			e.Output = string(line) // from the go command
		}
		if e.Action == "pass" {
			passed[e.Test] = true
		}
		name, _, _ := strings.Cut(e.Test, "/")
		output[name] = append(output[name], e.Output...)
	}
	if err != nil {
		t.Errorf("go test %s: %v\n%s", pkg, err, end(output[""]))
	}
	for _, name := range names {
		t.Run(name, func(t *testing.T) {
			if !passed[name] {
				t.Errorf("the test did not pass:\n%s", end(output[name]))
				keep(t, output[name])
			}
		})
	}
}

// end returns the last lines of an output.
func end(out []byte) []byte {
	const most = 8 << 10
	if len(out) <= most {
		return out
	}
	out = out[len(out)-most:]
	return out[bytes.IndexByte(out, '\n')+1:]
}

// keep stores a complete output in the directory that KONSUL_TEST_KEEP names.
func keep(t *testing.T, out []byte) {
	t.Helper()
	dir := os.Getenv("KONSUL_TEST_KEEP")
	if dir == "" {
		return
	}
	file := filepath.Join(dir, filepath.Base(t.Name())+".log")
	if err := os.WriteFile(file, out, 0o600); err != nil {
		t.Error(err)
	}
	t.Log("the complete output is in " + file)
}

// TestEveryTestOfTheClientIsListed: a newer version of the client may have more tests.
func TestEveryTestOfTheClientIsListed(t *testing.T) {
	lists := map[string]int{}
	for _, file := range []string{"allowed.txt", "excluded.txt"} {
		for _, test := range readList(t, file) {
			lists[test.pkg+" "+test.name]++
		}
	}
	for name, pkg := range packages {
		for _, test := range strings.Fields(command(t, "go", "test", "-list", "^Test", pkg)) {
			if strings.HasPrefix(test, "Test") && lists[name+" "+test] != 1 {
				t.Errorf("%s %s is in %d of allowed.txt and excluded.txt, want 1", name, test, lists[name+" "+test])
			}
			delete(lists, name+" "+test)
		}
	}
	for test := range lists {
		t.Errorf("%s: the client has no such test", test)
	}
}
