//go:build e2e

package fault

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/neogan74/konsul/internal/backup/s3test"
	"github.com/neogan74/konsul/internal/security/encryption"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

// One device has the data, the backups and the TMPDIR of an encrypted cluster and its command line.
// After each operation that moves data, no block of the device has a key or a value in the clear.
// Add a step here for each new operation of that kind.
func TestNoPlaintextReachesTheDevice(t *testing.T) {
	harness.Parallel(t)
	s := newSearchedDisk(t)
	bucket := s3test.Start()
	t.Cleanup(bucket.Close)
	const source = "s3://" + s3test.Bucket + "/konsul"
	key := filepath.Join(t.TempDir(), "key")
	firstKey := encryption.NewKeyLine()
	must(t, os.WriteFile(key, []byte(firstKey), 0o600))
	withKey := "--key-file=" + key
	s.env = append(bucket.Env(), "TMPDIR="+s.path("tmp"))
	env := map[string]string{
		"KONSUL_ENCRYPTION_KEY_FILE": key, "KONSUL_BACKUP_DIR": s.path("backups"), "KONSUL_RAFT_TRAILING_LOGS": "1",
		"KONSUL_BACKUP_DESTINATION": source, "KONSUL_BACKUP_INCREMENT_INTERVAL": "1s",
	}
	for _, setting := range s.env {
		name, value, _ := strings.Cut(setting, "=")
		env[name] = value
	}
	c := harness.Start(t, harness.Options{
		Env:     env,
		DataDir: func(i int) string { return s.path(fmt.Sprint("data", i)) },
	})
	n := c.Nodes[0]
	s.env = append(s.env, "KONSUL_HTTP_ADDR="+n.Addr)
	start := func(n *harness.Node) {
		n.Start()
		n.WaitReady(testkit.Timeout)
	}

	for range 3 { // a full backup, and increments to merge
		s.write(n)
		now := float64(time.Now().Unix())
		testkit.Until(t, "the bucket to have all writes", func() bool {
			return n.MustMetric("konsul_backup_recovery_point_timestamp_seconds") > now
		})
	}
	s.check("writes and scheduled backups")
	s.step(nil, "backup", "verify", source, withKey)
	s.step(nil, "backup", "restore", source, "--yes", withKey)

	document := s.step(nil, "export")
	require.NotEmpty(t, s.search(document), "the search misses JSON")
	s.step(nil, "kv", "delete", "--prefix", "app/")
	s.step(document, "import", "-")
	s.step(nil, "import", "--from-consul", "http://"+n.Addr, "--dry-run")

	sealed := s.step(nil, "backup", "save", "-")
	require.Empty(t, s.search(sealed))
	s.step(sealed, "backup", "restore", "-", "--yes") // the command has no key
	keys, err := encryption.ReadKeyFile(key)
	must(t, err)
	decrypted, err := keys.Files().Reader(bytes.NewReader(sealed))
	must(t, err)
	plain, err := io.ReadAll(decrypted)
	must(t, err)
	require.Subset(t, s.search(plain), []string{"key", "small value", "large value"},
		"compression hides data from the search")
	s.step(plain, "backup", "restore", "-", "--yes")
	s.step(nil, "backup", "save", "full.snap", "--on-node")
	var full struct{ Index uint64 }
	saved := s.step(nil, "backup", "save", "full.snap", "--json", withKey)
	must(t, json.Unmarshal(saved, &full))
	s.write(n)
	s.step(nil, "backup", "save", "more.snap", "--since", fmt.Sprint(full.Index), withKey)
	s.step(nil, "backup", "restore", "full.snap", "more.snap", "--yes", withKey)
	s.step(nil, "backup", "restore", "full.snap", "--on-node", "--yes")
	s.step(nil, "kv", "delete", "--prefix", "app/")
	s.step(plain, "kv", "apply", "--prefix", "app/", "--backup", "-", "--yes")
	s.step(plain, "backup", "restore", "-", "--data-dir", s.path("restored"), withKey)

	s.step(nil, "cluster", "compact", "--drop-history", "--yes")
	written := s.write(n)
	s.write(n)
	must(t, post(t, n, "/admin/gc"))
	s.step(nil, "cluster", "compact")
	joined := c.AddNode()
	start(joined)
	require.Contains(t, joined.Log(math.MaxInt), "restored snapshot")
	testkit.Eventually(t, "the copy of the history", func() error { return firstEvent(t, joined, written) })
	s.check("a catch-up by snapshot, and the copy of the history")

	written = s.write(joined)
	n.Kill9()
	joined.Kill9()
	out, _ := s.command("cluster", "recover", "--data-dir", n.DataDir, "--skip", fmt.Sprint(written+1000),
		"--yes", withKey).CombinedOutput()
	require.Contains(t, string(out), "no entry fails on this node")
	s.check("the trial of --skip")
	s.step(nil, "cluster", "recover", "--data-dir", n.DataDir, "--yes", withKey)

	must(t, os.WriteFile(key, []byte(encryption.NewKeyLine()+"\n"+firstKey), 0o600))
	must(t, os.RemoveAll(filepath.Join(n.DataDir, "engine")))
	start(n)
	n.Stop()
	s.check("a new master key, and the rebuild of the engine")

	env["KONSUL_PERSISTENCE_TYPE"] = "memory"
	n = harness.Start(t, harness.Options{Env: env, DataDir: func(int) string { return s.path("synced") }}).Nodes[0]
	s.step(plain, "backup", "restore", "-", "--yes", "--http-addr", n.Addr)
	response, err := n.Post(testkit.Context(t), "/admin/config",
		json.RawMessage(`{"persistence":{"enabled":true,"type":"badger"}}`))
	must(t, err)
	must(t, response.Want(200))
	must(t, post(t, n, "/admin/sync"))
	s.check("a move from memory to disk")

	// The control is the file that is hardest to find: it has no name, and is never synced.
	f, err := os.CreateTemp(s.path("tmp"), "")
	must(t, err)
	defer f.Close()
	must(t, os.Remove(f.Name()))
	_, err = f.Write(plain)
	must(t, err)
	must(t, f.Close())
	require.Subset(t, s.searchDevice(), []string{"key", "small value", "large value"},
		"the search misses a removed file")
}

// searchedDisk is a disk that is searched for the keys and values that a test has written.
type searchedDisk struct {
	*disk
	env     []string                  // of the command line
	secrets map[[partSize]byte]string // from a part of a key or value to its kind
}

func newSearchedDisk(t *testing.T) *searchedDisk {
	t.Helper()
	// The image is in memory, because every write is synchronous. Without that, a short-lived file
	// would reach the device only by chance.
	d := newDiskIn(t, filepath.Dir(newMemoryDir(t, 2048)), "ext4", 2000)
	must(t, sh("mount -o remount,sync %s", d.mount))
	s := &searchedDisk{disk: d, secrets: map[[partSize]byte]string{}}
	must(t, os.Mkdir(s.path("tmp"), 0o700))
	return s
}

func (s *searchedDisk) path(name string) string { return filepath.Join(s.mount, name) }

// write stores values below and above 4 KiB, and returns the last index. They are random, so
// compression leaves them as they are.
func (s *searchedDisk) write(n *harness.Node) (index uint64) {
	for kind, size := range map[string]int{"small value": 200, "large value": 40 << 10} {
		for range 4 {
			name := rand.Text()
			value := randomValue()[:size]
			s.remember("key", []byte(name))
			s.remember(kind, value)
			s.remember(kind+" in base64", base64.StdEncoding.AppendEncode(nil, value))
			written, err := harness.AcrossElections(func(ctx context.Context) (harness.Written, error) {
				return n.Put(ctx, "app/"+name, value, "")
			})
			must(s.t, err)
			index = written.ModifyIndex
		}
	}
	return index
}

// The search compares partSize bytes at each multiple of searchStride.
const (
	partSize     = 12
	searchStride = 8
)

// remember records a part of secret for each alignment. It omits the first bytes, which a key may
// share with its neighbor.
func (s *searchedDisk) remember(kind string, secret []byte) {
	for i := range searchStride {
		s.secrets[[partSize]byte(secret[4+i:])] = kind
	}
}

// search returns the kinds of the secrets in b.
func (s *searchedDisk) search(b []byte) (kinds []string) {
	for ; len(b) >= partSize; b = b[searchStride:] {
		part := [partSize]byte(b)
		if part == [partSize]byte{} {
			continue // most of a device
		}
		if kind, ok := s.secrets[part]; ok && !slices.Contains(kinds, kind) {
			kinds = append(kinds, kind)
		}
	}
	return kinds
}

// searchDevice searches every block that was ever written, whether or not a file has it now.
func (s *searchedDisk) searchDevice() (kinds []string) {
	must(s.t, s.flush()) // for mapped files
	image, err := os.Open(s.image)
	must(s.t, err)
	defer image.Close()
	for end := int64(0); ; {
		begin, err := image.Seek(end, unix.SEEK_DATA)
		if errors.Is(err, unix.ENXIO) {
			return kinds
		}
		must(s.t, err)
		end, err = image.Seek(begin, unix.SEEK_HOLE)
		must(s.t, err)
		extent := make([]byte, end-begin)
		_, err = image.ReadAt(extent, begin)
		must(s.t, err)
		kinds = append(kinds, s.search(extent)...)
	}
}

func (s *searchedDisk) check(operation string) {
	s.t.Helper()
	require.Empty(s.t, s.searchDevice(), "plaintext is on the device after %s", operation)
	left, err := os.ReadDir(s.path("tmp"))
	must(s.t, err)
	require.Empty(s.t, left, "files are in TMPDIR after %s", operation)
}

func (s *searchedDisk) command(args ...string) *exec.Cmd {
	cmd := exec.CommandContext(testkit.Context(s.t), harness.Binary(s.t, harness.Plain), args...)
	cmd.Env = s.env
	cmd.Dir = s.mount
	return cmd
}

// step runs a command that must succeed, checks the device, and returns the standard output.
func (s *searchedDisk) step(input []byte, args ...string) []byte {
	s.t.Helper()
	var stderr bytes.Buffer
	cmd := s.command(args...)
	cmd.Stdin = bytes.NewReader(input)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	require.NoError(s.t, err, "%v: %s", args, &stderr)
	s.check("konsul " + strings.Join(args, " "))
	return out
}
