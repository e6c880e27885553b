//go:build e2e && docker

package docs

import (
	"fmt"
	"net"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/backup/s3test"
	"github.com/neogan74/konsul/internal/freeport"
	"github.com/neogan74/konsul/test/harness"
	"github.com/neogan74/konsul/test/harness/living"
)

// These tests need Docker, the image konsul:local and the ports of docker-compose.yml, so they run
// one at a time. deploy/test-compose.sh builds the image and runs them.

func TestReadme(t *testing.T) {
	startComposeShell(t).mustFollow(parsePage("README.md", read(t, "README.md")))
}

// maxLoss is the period before a disaster whose writes may be missing from the bucket.
const maxLoss = 15 * time.Second

// The drill follows docs/compose.md under writes and locks. Between the blocks it causes the
// disasters, and checks which writes have survived.
func TestDrill(t *testing.T) {
	p := newProject(t)
	p.mustRun(p.block("mkdir"))
	token := strings.TrimSpace(p.mustRun("cat secrets/admin.token"))
	c := startClients(t, token)
	c.waitForVoters(1, 2, 3)
	programs := living.Start(t, harness.Binary(t, harness.Plain), []string{"127.0.0.1:8501", "127.0.0.1:8502"}, token)
	started := time.Now()

	p.mustRun(p.block("up -d konsul4"))
	c.waitForVoters(1, 2, 3, 4)
	p.mustRun(p.block("cluster leave"))
	c.waitForVoters(1, 2, 4)

	recoveryPoint := c.waitForBackup(started)
	until := time.Now()
	require.Contains(t, p.mustRun(p.block("backup verify")), "verified")
	c.requireKeys(p.trialRestore(), started)

	// The backup must be older than the TTLs of the programs, or any restore would keep them.
	harness.Hold(t.Context(), time.Until(recoveryPoint.Add(living.TTL)))
	restoring := time.Now()
	p.mustRun("UNTIL=" + until.Format(time.RFC3339Nano) + "; " + p.block("--until"))
	restored := time.Now()
	programs.Check()
	programs.Stop()
	require.True(t, c.requireWrites(2, started).Before(restoring), "the restore has undone no write")
	c.forget(started, restored)
	c.waitForVoters(1, 2, 4)

	// The last step of a rotation must refuse while the newest chain needs the old key.
	c.waitForBackup(restored)
	p.mustRun(p.block("keygen > secrets/new.key"))
	p.mustRun(p.block("# 1. read the new key"))
	removeOldKey := p.block("retired")
	out, exitStatus, err := p.run(removeOldKey)
	require.NoError(t, err)
	require.Equal(t, 1, exitStatus, out)
	require.Contains(t, out, "another key")
	c.waitForVoters(1, 2, 4)

	// The read makes konsul1 catch up, so it has every write that was acknowledged before.
	caughtUp := time.Now()
	c.requireWrites(1, caughtUp)
	p.loseVolumes(2, 4)
	status := step{code: p.block("cluster status"), shown: true, output: "...recover from konsul1...", repeat: true}
	require.NoError(t, p.do(status))
	c.forget(caughtUp, time.Now())
	p.mustRun(p.block("cluster recover"))
	p.mustRun(p.block("cluster reset"))
	c.waitForVoters(1, 2, 3)
	c.requireWrites(2, time.Now())

	// The recovery has begun a new chain, so the rest of the drill needs only the new key.
	recovered := time.Now()
	c.waitForBackup(recovered)
	p.mustRun(`members="konsul1 konsul2 konsul3"`)
	p.mustRun(removeOldKey)
	p.mustRun("cmp secrets/new.key secrets/encryption.key")
	c.waitForVoters(1, 2, 3)

	// Writes from after the recovery must be older than maxLoss, or the bucket may lack all of
	// them.
	harness.Hold(t.Context(), time.Until(recovered.Add(maxLoss)))
	disaster := time.Now()
	p.loseVolumes(1, 2, 3)
	p.mustRun("docker compose --profile extra down --volumes")
	down := time.Now()
	out, exitStatus, err = p.run("docker compose run --rm -e KONSUL_ENCRYPTION_KEY_FILE= konsul1 backup restore " +
		"s3://backups/konsul --data-dir /data")
	require.NoError(t, err)
	require.Equal(t, 1, exitStatus, "a restore without the key")
	require.Contains(t, out, "--key-file")
	p.mustRun(p.block("restore s3://"))
	c.waitForVoters(1, 2, 3)
	oldest := c.requireWrites(3, disaster.Add(-maxLoss))
	t.Logf("the oldest lost write was acknowledged %s before the disaster",
		disaster.Sub(oldest).Round(time.Millisecond))
	c.forget(disaster.Add(-maxLoss), down)

	saved := time.Now()
	p.mustRun(p.block("backup save"))
	c.waitForVoters(1, 2, 3)
	c.requireWrites(1, saved)
	p.loseVolumes(1, 2, 3)
	p.mustRun("docker compose --profile extra down --volumes")
	p.mustRun(p.block("restore - --data-dir"))
	c.waitForVoters(1, 2, 3)
	c.requireWrites(2, saved)
	require.Empty(t, p.blocks, "the drill has not run all commands of the page")
}

// projectName keeps the tests away from the volumes of a cluster that runs on this machine.
const projectName = "konsul-test"

// startComposeShell starts a shell in the network of the machine, where Docker publishes ports.
func startComposeShell(t *testing.T) *shell {
	t.Helper()
	for n := range 5 { // the node of `make run`, and those of Compose
		require.NoError(t, freeport.Check(fmt.Sprint("127.0.0.1:850", n), fmt.Sprint("127.0.0.1:860", n)))
	}
	s := startShell(t, false)
	s.mustRun("export COMPOSE_PROJECT_NAME=" + projectName)
	t.Cleanup(func() { removeProject(t, projectName) })
	return s
}

// removeProject removes the containers and volumes of a project. It does not use the shell of the
// test, because a failed command has ended it.
func removeProject(t *testing.T, name string) {
	t.Helper()
	compose := func(args ...string) ([]byte, error) {
		args = append([]string{"-p", name, "--profile", "extra"}, args...)
		return exec.Command(filepath.Join(root, "deploy", "compose.sh"), args...).CombinedOutput()
	}
	if t.Failed() {
		logs, _ := compose("logs", "--no-color", "--tail", "40")
		t.Logf("%s", logs)
	}
	out, err := compose("down", "--volumes", "--timeout", "0")
	require.NoError(t, err, "%s", out)
}

// project is the shell of the operator, in a directory with the compose files.
type project struct {
	*shell
	blocks []block // that have not run yet
}

func newProject(t *testing.T) *project {
	t.Helper()
	const guide = "docs/compose.md"
	p := &project{shell: startComposeShell(t), blocks: parsePage(guide, read(t, guide)).blocks}
	// The page writes .env and secrets beside the compose files, so it needs a copy of them.
	p.mustRun(`cp -R "$CHECKOUT/deploy" "$CHECKOUT/docker-compose.yml" .; use_compose "$PWD"`)
	// This proxy refuses all connections, so a fault that ignores the endpoint cannot reach Amazon.
	p.mustRun(`sed -i 's|^    AWS_REGION:$|&\n    HTTPS_PROXY: http://127.0.0.1:0|' deploy/compose.secure.yml; ` +
		`grep -q HTTPS_PROXY deploy/compose.secure.yml`)

	// Containers reach this machine at the address of Docker's bridge.
	bridge, err := net.InterfaceByName("docker0")
	require.NoError(t, err)
	addresses, err := bridge.Addrs()
	require.NoError(t, err)
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: addresses[0].(*net.IPNet).IP})
	require.NoError(t, err)
	bucket := s3test.StartOn(l)
	t.Cleanup(bucket.Close)
	p.mustRun("export " + strings.Join(bucket.Settings(), " "))
	p.mustRun("export KONSUL_BACKUP_DESTINATION=s3://" + s3test.Bucket + "/konsul")
	return p
}

// block returns the next block of commands, which must contain the text.
func (p *project) block(text string) string {
	p.t.Helper()
	require.NotEmpty(p.t, p.blocks, "the page has no block with %q", text)
	next := p.blocks[0]
	p.blocks = p.blocks[1:]
	require.Contains(p.t, next.text, text)
	return next.text
}

// trialRestore starts a separate node from the bucket, and returns the words of the output that
// lists its keys.
func (p *project) trialRestore() []string {
	p.t.Helper()
	// The drill must not remove an operator's trial on this machine.
	const name = projectName + "-trial"
	rename := strings.NewReplacer("konsul-trial", name).Replace
	defer func() {
		if p.t.Failed() {
			out, _ := exec.Command("sh",
				"-c", rename("docker logs konsul-trial; docker rm --force konsul-trial")).CombinedOutput()
			p.t.Logf("%s", out)
			removeProject(p.t, name)
		}
	}()
	p.mustRun(rename(p.block("konsul-trial run")))
	p.mustRun(rename("eventually docker exec konsul-trial konsul health"))
	return strings.Fields(p.mustRun(rename(p.block("kv list"))))
}

// loseVolumes kills nodes and deletes their data.
func (p *project) loseVolumes(nodes ...int) {
	p.t.Helper()
	var services, volumes string
	for _, n := range nodes {
		services += fmt.Sprintf(" konsul%d", n)
		volumes += fmt.Sprintf(" %[1]s_data%[2]d %[1]s_backups%[2]d", projectName, n)
	}
	p.mustRun("docker rm --force $(docker compose ps -q" + services + "); docker volume rm" + volumes)
}

// mustRun is script for a test that cannot continue after a failure.
func (s *shell) mustRun(code string) string {
	s.t.Helper()
	s.t.Log("$ " + strings.TrimSpace(code))
	output, err := s.script(code)
	require.NoError(s.t, err)
	return output
}
