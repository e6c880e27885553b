package proxies

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
	"github.com/neogan74/konsul/test/interop/internal/guide"
)

// scriptFailed is what kv pull reports after a failure of its command.
const scriptFailed = "the command of --exec has failed"

// webHost has nginx, and the unit and the script of docs/files.md. Its paths are below a
// directory of the test.
type webHost struct {
	*cluster
	t       *testing.T
	dir     string
	address string // of the site
	status  string // the address of a server that is not from Konsul
	local   *strings.Replacer
}

// systemctlStub does what systemd does for the script's request, and records each request.
const systemctlStub = `#!/bin/sh
[ "$*" = "try-reload-or-restart nginx" ] || exit 1
echo reload >>DIR/reloads
[ ! -s DIR/pid ] || nginx -s reload
`

func newWebHost(t *testing.T) *webHost {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("the script needs root for its mount namespace")
	}
	harness.Parallel(t)
	h := &webHost{cluster: startCluster(t, 1), t: t, dir: t.TempDir(), address: testkit.Addr(t)}
	h.status = testkit.Addr(t)
	h.local = strings.NewReplacer(
		"DIR", h.dir, "/var/lib", h.dir, "/usr/local/sbin", h.dir, "/etc/konsul", h.dir,
		"/usr/bin/konsul", h.Nodes[0].Binary(), "10.0.0.1:8500,10.0.0.2:8500,10.0.0.3:8500", h.Addresses(),
	)
	h.write("nginx.token", h.token(t, client.Rules{Keys: map[string]client.Level{"nginx/": "read"}}))
	frame := strings.Replace(nginxFrame, "master_process off;", "", 1) // a reload needs the master
	status := "server { listen " + h.status + "; return 204; }\n"
	h.write("nginx.conf", fmt.Sprintf(frame, status+guide.Block(t, "files.md", "include ")))
	h.write("nginx", "#!/bin/sh\nexec /usr/sbin/nginx -e stderr -c DIR/nginx.conf \"$@\"\n")
	h.write("systemctl", systemctlStub)
	h.write("install-nginx-files", h.script())
	return h
}

func (h *webHost) script() string { return guide.Block(h.t, "files.md", "#!/bin/sh") }

// write creates an executable file. A shell writes it, because a process that another test starts
// meanwhile would inherit the open file, and Linux does not run a file that is open for writing.
func (h *webHost) write(name, text string) {
	h.t.Helper()
	shell := exec.CommandContext(h.t.Context(), "sh", "-c", `cat >"$0" && chmod +x "$0"`, filepath.Join(h.dir, name))
	shell.Stdin = strings.NewReader(h.local.Replace(text))
	require.NoError(h.t, shell.Run())
}

// startUnit runs the command of the unit, with its variables and its directory.
func (h *webHost) startUnit() (*harness.Process, output) {
	h.t.Helper()
	unit := h.local.Replace(guide.Block(h.t, "files.md", "[Service]"))
	env := []string{"PATH=" + h.dir + ":" + os.Getenv("PATH")}
	var argv []string
	for line := range strings.SplitSeq(strings.ReplaceAll(unit, "\\\n", " "), "\n") {
		name, value, _ := strings.Cut(line, "=")
		switch name {
		case "Environment":
			env = append(env, value)
		case "StateDirectory":
			require.NoError(h.t, os.MkdirAll(filepath.Join(h.dir, value), 0o700))
		case "ExecStart":
			argv = strings.Fields(value)
		}
	}
	return startParent(h.t, env, argv...)
}

func (h *webHost) startNginx() *harness.Process {
	h.t.Helper()
	process, _ := startParent(h.t, nil, filepath.Join(h.dir, "nginx"))
	testkit.Eventually(h.t, "nginx to start", func() error {
		_, err := harness.NewClient(h.status).WithoutReuse().Get(testkit.Context(h.t), "/")
		return err
	})
	return process
}

func (h *webHost) stop(p *harness.Process) {
	h.t.Helper()
	require.NoError(h.t, p.Terminate(testkit.Timeout))
}

func (h *webHost) commit(ops ...client.Op) {
	h.t.Helper()
	_, err := h.direct.Txn().Then(ops...).Commit(testkit.Context(h.t))
	require.NoError(h.t, err)
}

// site returns the writes for a site that responds with its version. Its two files are valid only
// together with those of the same version.
func (h *webHost) site(version string) []client.Op {
	const server = "server { listen %s; include %s/konsul-nginx/current/parts/%s; }"
	return []client.Op{
		client.OpSet("nginx/site.conf", fmt.Appendf(nil, server, h.address, h.dir, version)),
		client.OpDeletePrefix("nginx/parts/"),
		client.OpSet("nginx/parts/"+version, fmt.Appendf(nil, "return 200 %s;", version)),
	}
}

func (h *webHost) awaitSite(version string) {
	h.t.Helper()
	visitor := harness.NewClient(h.address).WithoutReuse()
	testkit.Eventually(h.t, "nginx to serve "+version, func() error {
		response, err := visitor.Get(testkit.Context(h.t), "/")
		if err == nil && string(response.Body) != version {
			err = fmt.Errorf("it serves %q", response.Body)
		}
		return err
	})
}

func (h *webHost) reloads() int { return len(output(filepath.Join(h.dir, "reloads")).lines("")) }

func (o output) await(t *testing.T, text string) {
	t.Helper()
	testkit.Until(t, "the output "+text, func() bool { return len(o.lines(text)) > 0 })
}

func TestABrokenValueNeverReachesNginx(t *testing.T) {
	h := newWebHost(t)
	server := h.startNginx()
	h.commit(h.site("first")...)
	_, log := h.startUnit()
	h.awaitSite("first")
	restart := func() {
		h.stop(server)
		server = h.startNginx()
	}

	h.commit(client.OpSet("nginx/extra.conf", []byte("misspelled on;")))
	log.await(t, `unknown directive "misspelled"`)
	log.await(t, "<3>updating nginx has failed")
	log.await(t, scriptFailed)
	restart()
	h.awaitSite("first")

	// The pull installs a later good state, in which a key is deleted.
	h.commit(append(h.site("second"), client.OpDelete("nginx/extra.conf"))...)
	h.awaitSite("second")
	require.NoFileExists(t, filepath.Join(h.dir, "konsul-nginx/current/parts/first"))

	// The installed file of this key must not make the check pass.
	h.commit(client.OpDelete("nginx/parts/second"))
	log.await(t, `parts/second" failed`)
	restart()
	h.awaitSite("second")

	// A file of the version before must not make it pass either.
	h.commit(append(h.site("first"), client.OpDelete("nginx/parts/first"))...)
	log.await(t, `parts/first" failed`)
}

func TestManyPutsCauseFewReloads(t *testing.T) {
	h := newWebHost(t)
	h.startNginx()
	begin := time.Now()
	h.commit(h.site("v0")...)
	h.startUnit()
	h.awaitSite("v0")
	for i := range 100 {
		h.commit(h.site(fmt.Sprint("v", i+1))...)
	}
	h.awaitSite("v100")
	// A busy machine raises this bound.
	reloads := h.reloads()
	t.Logf("%d reloads", reloads)
	require.LessOrEqual(t, reloads, 1+int(time.Since(begin)/(2*time.Second)))
}

func TestNginxAndTheClusterMayBeDown(t *testing.T) {
	h := newWebHost(t)
	h.commit(h.site("first")...)
	unit, log := h.startUnit()
	testkit.Until(t, "the files to be installed without nginx", func() bool { return h.reloads() > 0 })
	h.stop(unit)
	require.Empty(t, log.lines(scriptFailed))

	// The host boots while the cluster is down.
	h.Nodes[0].Kill9()
	_, log = h.startUnit()
	log.await(t, "the files stay as they are")
	h.startNginx()
	h.awaitSite("first")

	h.Nodes[0].Start()
	h.commit(h.site("second")...)
	h.awaitSite("second")
}

// The script is killed after each of its commands in turn.
func TestAKilledScriptLeavesValidFiles(t *testing.T) {
	h := newWebHost(t)
	server := h.startNginx()
	script := h.script()
	for i, command := range regexp.MustCompile(`(?m)^[^#\n].*\n`).FindAllStringIndex(script, -1) {
		if strings.HasPrefix(script[command[0]:], "sleep") {
			continue // it changes nothing
		}
		version := fmt.Sprint("v", i)
		h.commit(h.site(version)...)
		h.write("install-nginx-files", script[:command[1]]+"kill -KILL $$\n")
		unit, log := h.startUnit()
		log.await(t, scriptFailed)
		h.stop(unit)

		h.stop(server)
		server = h.startNginx()
		if i > 0 {
			require.FileExists(t, filepath.Join(h.dir, "konsul-nginx/current/site.conf"))
		}

		h.write("install-nginx-files", script)
		before := h.reloads()
		unit, _ = h.startUnit()
		testkit.Until(t, "the script to run again", func() bool { return h.reloads() > before })
		h.awaitSite(version)
		h.stop(unit)
	}
}
