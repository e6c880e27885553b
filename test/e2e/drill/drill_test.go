//go:build drill

// Package drill runs docs/guides/compose.md as written. It needs Docker on Linux, the image
// konsul:local and the ports 8501 to 8504. deploy/test-compose.sh builds the image and runs it.
package drill

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/backup/s3test"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
	"github.com/neogan74/konsul/test/harness/living"
)

func TestMain(m *testing.M) { testkit.Main(m) }

// maxLoss is the period before a disaster whose writes may be missing from the bucket.
const maxLoss = 15 * time.Second

func TestDrill(t *testing.T) {
	p := newProject(t)
	p.mustRun(p.block("mkdir"))
	token := strings.TrimSpace(p.mustRun("cat secrets/admin.token"))
	c := startClients(t, token)
	c.waitForVoters(1, 2, 3)
	p.mustRun("docker cp $(docker compose ps -q konsul1):/usr/local/bin/konsul .")
	programs := living.Start(t, filepath.Join(p.dir, "konsul"), []string{"127.0.0.1:8501", "127.0.0.1:8502"}, token)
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

	// The read makes konsul1 catch up, so it has every write that was acknowledged before.
	caughtUp := time.Now()
	c.requireWrites(1, caughtUp)
	p.loseVolumes(2, 4)
	status := p.block("cluster status")
	testkit.Eventually(t, "the status to name the survivor", func() error {
		if out, _ := p.run(status); !strings.Contains(out, "recover from konsul1") {
			return errors.New(out)
		}
		return nil
	})
	c.forget(caughtUp, time.Now())
	p.mustRun(p.block("cluster recover"))
	p.mustRun(p.block("cluster reset"))
	c.waitForVoters(1, 2, 3)
	c.requireWrites(2, time.Now())

	// Writes from after the recovery must be older than maxLoss, or the bucket may lack all of
	// them.
	harness.Hold(t.Context(), maxLoss)
	disaster := time.Now()
	p.loseVolumes(1, 2, 3)
	p.mustRun("docker compose --profile extra down --volumes")
	down := time.Now()
	out, err := p.run("docker compose run --rm -e KONSUL_ENCRYPTION_KEY_FILE= konsul1 backup restore s3://backups/konsul --data-dir /data")
	require.Error(t, err, "a restore without the key")
	require.Contains(t, out, "--key-file")
	p.mustRun(p.block("restore s3://"))
	c.waitForVoters(1, 2, 3)
	oldest := c.requireWrites(3, disaster.Add(-maxLoss))
	t.Logf("the oldest lost write was acknowledged %s before the disaster", disaster.Sub(oldest).Round(time.Millisecond))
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
	require.Len(t, p.blocks, p.next, "the drill has not run all commands of the page")
}

// projectName keeps the drill away from the volumes of a cluster that runs on this machine.
const projectName = "konsul-drill"

// project is a directory with the compose files, and the shell of the operator.
type project struct {
	t      *testing.T
	dir    string
	bucket *s3test.Server
	blocks []string // of the page
	next   int
}

func newProject(t *testing.T) *project {
	t.Helper()
	p := &project{t: t, dir: t.TempDir()}
	page, err := os.ReadFile(filepath.Join(harness.Root(), "docs", "guides", "compose.md"))
	require.NoError(t, err)
	for _, m := range regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllStringSubmatch(string(page), -1) {
		p.blocks = append(p.blocks, m[1])
	}
	require.NoError(t, os.CopyFS(filepath.Join(p.dir, "deploy"), os.DirFS(filepath.Join(harness.Root(), "deploy"))))
	require.NoError(t, os.Symlink(filepath.Join(harness.Root(), "docker-compose.yml"), filepath.Join(p.dir, "docker-compose.yml")))

	// Containers reach this machine at the address of Docker's bridge.
	bridge, err := net.InterfaceByName("docker0")
	require.NoError(t, err)
	addresses, err := bridge.Addrs()
	require.NoError(t, err)
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: addresses[0].(*net.IPNet).IP})
	require.NoError(t, err)
	p.bucket = s3test.StartOn(l)
	t.Cleanup(p.bucket.Close)

	const remove = "docker compose --profile extra down --volumes --timeout 0"
	p.mustRun(remove)
	t.Cleanup(func() {
		if t.Failed() {
			logs, _ := p.run("docker compose --profile extra logs --no-color --tail 40")
			t.Log(logs)
		}
		p.mustRun(remove)
	})
	return p
}

// block returns the next block of commands, which must contain the text.
func (p *project) block(text string) string {
	p.t.Helper()
	require.Less(p.t, p.next, len(p.blocks), "the page has no block with %q", text)
	p.next++
	require.Contains(p.t, p.blocks[p.next-1], text)
	return p.blocks[p.next-1]
}

// run runs commands until one fails, and returns their output.
func (p *project) run(commands string) (string, error) {
	// Some machines have Compose only as docker-compose.
	const shell = `docker() { if [[ $1 == compose ]]; then deploy/compose.sh "${@:2}"; else command docker "$@"; fi; }; `
	cmd := exec.Command("timeout", "180", "bash", "-ec", shell+commands)
	cmd.Dir = p.dir
	cmd.Env = append(os.Environ(), "COMPOSE_PROJECT_NAME="+projectName, "KONSUL_BACKUP_DESTINATION=s3://"+s3test.Bucket+"/konsul")
	cmd.Env = append(cmd.Env, p.bucket.Env()...)
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func (p *project) mustRun(commands string) string {
	p.t.Helper()
	p.t.Log("$ " + strings.TrimSpace(commands))
	out, err := p.run(commands)
	require.NoError(p.t, err, out)
	return out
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
			out, _ := p.run(rename("set +e; docker logs konsul-trial; docker rm --force konsul-trial; docker compose -p konsul-trial down --volumes"))
			p.t.Log(out)
		}
	}()
	p.mustRun(rename(p.block("konsul-trial run")))
	testkit.Eventually(p.t, "the trial to be ready", func() error {
		_, err := p.run("docker exec " + name + " konsul health")
		return err
	})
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
