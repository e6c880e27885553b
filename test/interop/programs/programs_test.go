// Package programs runs programs that were written for Consul, and those of docs/examples, against
// three nodes: `.ci/run programs`. It needs Debian's curl, bind9-dnsutils, haproxy, nodejs and
// python3-consul2, and consul-template on the PATH.
package programs

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

// Four programs follow a service through one node. Without a restart they see its changes after the
// leader was killed, and after their own node was killed and has come back.
func TestProgramsFollowThroughKills(t *testing.T) {
	follow := filepath.Join(t.TempDir(), "follow")
	if out, err := exec.Command("go", "build", "-o", follow, "../consul/follow").CombinedOutput(); err != nil {
		t.Fatalf("building the Go program: %v\n%s", err, out)
	}
	c := harness.Start(t, harness.Options{Nodes: 3})
	leader := c.Leader()
	agent := c.Other(leader)
	third := c.Other(leader, agent)
	start(t, agent, follow)
	start(t, agent, "/usr/bin/python3", "testdata/follow.py")
	start(t, agent, "sh", "testdata/follow.sh")
	rendered := filepath.Join(t.TempDir(), "rendered")
	start(t, agent, "consul-template", "-template", "testdata/follow.tmpl:"+rendered)

	change := func(port int) {
		put(t, third, "/v1/agent/service/register", fmt.Sprintf(`{"Name":"web","Address":"127.0.0.1","Port":%d}`, port))
		put(t, third, "/v1/kv/question", fmt.Sprint("q", port))
	}
	seen := func(port int) {
		want := fmt.Sprintf("q%d %d", port, port)
		for _, program := range []string{"go", "python", "shell"} {
			await(t, program, want, func() ([]byte, error) {
				e, err := third.Read(testkit.Context(t), "answer/"+program, "")
				return e.Bytes(), err
			})
		}
		await(t, "consul-template", want, func() ([]byte, error) { return os.ReadFile(rendered) })
	}
	change(1)
	seen(1)

	leader.Kill9()
	change(2)
	seen(2)
	leader.Start()
	leader.WaitReady(testkit.Timeout)

	agent.Kill9()
	change(3)
	agent.Start()
	seen(3)
}

// start runs a program that uses node n until the test ends.
func start(t *testing.T, n *harness.Node, argv ...string) {
	t.Helper()
	startWith(t, []string{"PATH=" + os.Getenv("PATH"), "CONSUL_HTTP_ADDR=" + n.HTTP, "DNS=" + n.DNS}, argv...)
}

// startWith runs a program until the test ends, and returns the file that has its output.
func startWith(t *testing.T, env []string, argv ...string) (log string) {
	t.Helper()
	log = filepath.Join(t.TempDir(), "log")
	p, err := harness.StartProcess(argv, env, ".", log)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = p.Kill()
		if t.Failed() {
			text, _ := os.ReadFile(log)
			t.Logf("output of %v:\n%s", argv, text[max(0, len(text)-4096):])
		}
	})
	return log
}

// put repeats a write until it succeeds.
func put(t *testing.T, n *harness.Node, target, body string) {
	t.Helper()
	testkit.Eventually(t, "PUT "+target, func() error {
		a, err := n.Do(testkit.Context(t), http.MethodPut, target, []byte(body))
		if err != nil {
			return err
		}
		return a.Want(http.StatusOK)
	})
}

// await waits for a program's answer.
func await(t *testing.T, program, want string, read func() ([]byte, error)) {
	t.Helper()
	// Some programs pause for a long time after an error.
	err := testkit.Poll(2*testkit.Timeout, func() error {
		got, err := read()
		if err == nil && strings.TrimSpace(string(got)) != want {
			err = fmt.Errorf("got %q, want %q", got, want)
		}
		return err
	})
	if err != nil {
		t.Fatalf("waiting for the answer of %s: %v", program, err)
	}
}
