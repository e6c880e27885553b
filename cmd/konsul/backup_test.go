package main

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/security/encryption"
	"github.com/neogan74/konsul/internal/snapshot"
	"github.com/neogan74/konsul/internal/testkit"
)

// The backup commands neither replace nor write to anything but regular files, and do not wait for
// a pipe. The node checks names in its own backup directory.
func TestBackupCommandsTakeFilesOnly(t *testing.T) {
	testkit.Long(t)
	t.Chdir(t.TempDir())
	n := start(t, quickElection, "--data-dir=data", "--persistence-backup-dir=backups")
	defer n.stop()
	konsul := func(args ...string) (int, string) {
		t.Helper()
		type result struct {
			code int
			text string
		}
		ended := make(chan result, 1)
		go func() {
			code, out, errs := command(t, nil, append([]string{"backup", "--http-addr", n.url}, args...)...)
			ended <- result{code, out + errs}
		}()
		select {
		case r := <-ended:
			return r.code, r.text
		case <-time.After(testkit.Timeout):
			t.Fatalf("konsul backup %q does not end", args)
			return 0, ""
		}
	}
	works := func(args ...string) {
		t.Helper()
		code, text := konsul(args...)
		require.Zero(t, code, text)
	}
	n.put("a", "saved")
	works("save", "good.snap")
	works("save", "new/deep/good.snap")
	works("save", "--on-node", "good.snap")
	n.put("a", "newer")

	require.NoError(t, os.MkdirAll("sub", 0o700))
	require.NoError(t, os.WriteFile("precious", []byte("precious"), 0o600))
	require.NoError(t, os.Symlink("precious", "link"))
	require.NoError(t, os.Symlink("nothing", "dangling"))
	require.NoError(t, os.Symlink("../precious", "backups/link"))
	require.NoError(t, syscall.Mkfifo("pipe", 0o600))
	require.NoError(t, syscall.Mkfifo("backups/pipe", 0o600))
	before := found(t)

	const (
		exitNotFound = 3
		irregular    = "exists and is not a regular file"
		noBackup     = "not a konsul snapshot"
	)
	type refusal struct{ name, file, says string }
	refuses := func(subcommand string, wantCode int, cases []refusal) {
		t.Helper()
		for _, c := range cases {
			name := subcommand + ": " + c.name
			code, text := konsul(append(strings.Fields(subcommand), c.file)...)
			assert.Equal(t, wantCode, code, "%s: %s", name, text)
			assert.Contains(t, text, c.says, name)
			if strings.HasPrefix(subcommand, "save") { // a restore prints its warnings first
				assert.Equal(t, 1, strings.Count(text, "\n"), "%s: %s", name, text)
			}
			require.Equal(t, before, found(t), name)
		}
	}
	refuses("save", exitFailed, []refusal{
		{"a directory", "sub", irregular},
		{"a directory with a slash", "sub/", "is not the name of a file"},
		{"a new directory", "new-one/", "is not the name of a file"},
		{"the root", "/", "is not the name of a file"},
		{"the current directory", ".", "is a directory"},
		{"the parent directory", "..", "contains a .. element"},
		{"the parent of a directory", "sub/..", "contains a .. element"},
		{"a link to a file", "link", irregular},
		{"a link without a target", "dangling", irregular},
		{"a pipe", "pipe", irregular},
		{"a device", "/dev/null", irregular},
		{"a newline", "a\nb", "contains a control character"},
		{"a zero byte", "a\x00b", "contains a control character"},
		{"a name below a file", "precious/x", "not a directory"},
		{"a long name", strings.Repeat("a", 300), "file name too long"},
		{"a temporary name", ".konsul-0011223344556677.tmp", "is the name of an unfinished backup"},
	})
	refuses("save --on-node", exitUsage, []refusal{
		{"the parent directory", "../precious", "contains a .. element"},
		{"a link that leads outside", "link", irregular},
		{"a pipe", "pipe", irregular},
		{"an absolute path", "/etc/x", "lies elsewhere"},
		{"a newline", "a\nb", "contains a control character"},
	})
	refuses("restore --yes --on-node", exitUsage, []refusal{
		{"the parent directory", "../precious", "contains a .. element"},
		{"a link that leads outside", "link", "path escapes"},
		{"a pipe", "pipe", "is not a file"},
		{"an absolute path", "/etc/passwd", "lies elsewhere"},
		{"an empty name", "", "is empty"},
	})
	refuses("restore --yes --on-node", exitNotFound, []refusal{
		{"a missing file", "nothing", "no such backup"},
	})
	refuses("restore --yes", exitFailed, []refusal{
		{"a directory without backups", "sub", "the source has none"},
		{"another kind of file", "precious", noBackup},
		{"a link without a target", "dangling", "no such file"},
		{"an empty device", "/dev/null", noBackup},
		{"an endless device", "/dev/zero", noBackup},
		{"an empty name", "", "no such file"},
		{"a zero byte", "a\x00b", "invalid argument"},
	})
	refuses("restore --yes good.snap", exitFailed, []refusal{
		{"a second full backup", "good.snap", "these backups do not fit together"},
	})
	refuses("restore --yes --data-dir other", exitFailed, []refusal{
		{"another kind of file", "precious", noBackup},
	})
	refuses("inspect", exitFailed, []refusal{
		{"a directory", "sub", "is a directory"},
		{"another kind of file", "precious", noBackup},
		{"an endless device", "/dev/zero", noBackup},
		{"an empty name", "", "no such file"},
	})

	_, value, _ := command(t, nil, "kv", "get", "a", "--http-addr", n.url)
	require.Contains(t, value, "newer")
	works("restore", "--yes", "good.snap")
	_, value, _ = command(t, nil, "kv", "get", "a", "--http-addr", n.url)
	require.Contains(t, value, "saved")
}

// Incomplete backups of a crashed process may be what fills the disk, so they are removed even if
// the node cannot start.
func TestAStartThatFailsRemovesUnfinishedBackups(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	require.NoError(t, os.MkdirAll(dir+"/data/damaged-20260101T000000Z.moving", 0o700)) // a reset that was interrupted
	require.NoError(t, os.Mkdir(dir+"/backups", 0o700))
	require.NoError(t, os.WriteFile(dir+"/backups/.konsul-0011223344556677.tmp", []byte("half"), 0o600))
	n, _ := launch(t, nil, "--data-dir="+dir+"/data", "--persistence-backup-dir="+dir+"/backups")
	require.Equal(t, 1, n.wait())
	require.Contains(t, n.stderr.String(), "reset` was interrupted")
	left, err := os.ReadDir(dir + "/backups")
	require.NoError(t, err)
	require.Empty(t, left)
}

// A new cluster that uses the backup directory of a lost one saves its own backups and keeps the
// existing ones.
func TestAScheduleInTheDirectoryOfALostCluster(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	require.NoError(t, os.MkdirAll(dir+"/backups/scheduled", 0o700))
	now := time.Now()
	old := dir + "/backups/scheduled/konsul-lost-" + now.UTC().Format("20060102T150405.000Z") + "-104211-0-full.snap"
	f, err := os.Create(old)
	require.NoError(t, err)
	w, err := snapshot.NewWriter(f, snapshot.Header{ClusterID: "lost", Index: 104211, CreatedAt: now.UnixNano()})
	require.NoError(t, err)
	_, err = w.Close()
	require.NoError(t, err)
	require.NoError(t, f.Close())
	n := start(t, []string{"KONSUL_BACKUP_SCHEDULE=1m", "KONSUL_BACKUP_KEEP=1"}, "--data-dir="+dir+"/data",
		"--persistence-backup-dir="+dir+"/backups")
	defer n.stop()
	testkit.Until(t, "a scheduled backup", func() bool {
		left, err := filepath.Glob(dir + "/backups/scheduled/*.snap")
		return err == nil && len(left) == 2 && strings.Contains(n.stderr.String(), "scheduled backup saved")
	})
	require.FileExists(t, old)
}

// Health and metrics show that scheduled backups fail, and that they succeed again.
func TestFailedScheduledBackupsAreSeen(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	dir := t.TempDir()
	require.NoError(t, os.Mkdir(dir+"/backups", 0o700))
	require.NoError(t, os.WriteFile(dir+"/backups/scheduled", []byte("a file in the way"), 0o600))
	started := make(chan string, 1)
	a := newTestAgent(t, func(addr string) { started <- addr })
	a.cfg.Persistence.Enabled = true
	a.cfg.Persistence.DataDir = dir + "/data"
	a.cfg.Persistence.BackupDir = dir + "/backups"
	a.cfg.Backup.Schedule = time.Minute
	ended := make(chan error, 1)
	go func() { ended <- a.run(t.Context()) }()
	t.Cleanup(func() { require.NoError(t, <-ended) })
	n := &testNode{t: t, http: &http.Client{Transport: &http.Transport{}}}
	n.url = "http://" + n.address(started)
	shows := func(path string, want ...string) {
		t.Helper()
		testkit.Until(t, fmt.Sprintf("%q in %s", want, path), func() bool {
			text := n.body(path)
			return !slices.ContainsFunc(want, func(w string) bool { return !strings.Contains(text, w) })
		})
	}
	shows("/health", `"status":"degraded"`, "scheduled backup")
	shows("/metrics", "konsul_backup_interval_seconds 60", "konsul_backup_last_success_timestamp_seconds 0\n",
		"konsul_backup_failing 1")
	shows("/ui/backups", "Scheduled backups in", "scheduled backups fail")
	for _, format := range []string{"--json=false", "--json"} {
		code, out, errs := command(t, nil, "cluster", "status", format, "--http-addr", n.url)
		require.Equal(t, 1, code)
		require.Contains(t, out, "leader")
		require.Contains(t, errs, "scheduled backups fail")
	}
	require.NoError(t, os.Remove(dir+"/backups/scheduled"))
	shows("/health", `"status":"healthy"`)
	shows("/metrics", "konsul_backup_last_success_timestamp_seconds 1.",
		"konsul_backup_recovery_point_timestamp_seconds 1.", "konsul_backup_failing 0")
	code, out, errs := command(t, nil, "cluster", "status", "--http-addr", n.url)
	require.Zero(t, code, errs)
	require.Regexp(t, `recovery point +20.* ago`, out)
	require.NoError(t, os.WriteFile(dir+"/backups/torn.snap", nil, 0o600))
	shows("/ui/backups", "<td>complete", "Cannot read", "torn.snap")
}

// The chain has two keys, and its last file is from the stop of the node.
func TestVerifyReadsTheChainLikeARestore(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	source, keyFile := dir+"/backups", dir+"/key"
	env := append([]string{
		"KONSUL_BACKUP_DESTINATION=" + source, "KONSUL_BACKUP_INCREMENT_INTERVAL=1h",
		"KONSUL_ENCRYPTION_KEY_FILE=" + keyFile,
	}, quickElection...)
	var lines string
	var ids []string
	for _, key := range []string{"a", "b"} {
		lines = encryption.NewKeyLine() + lines
		require.NoError(t, os.WriteFile(keyFile, []byte(lines), 0o600))
		keys, err := encryption.ReadKeyFile(keyFile)
		require.NoError(t, err)
		ids = append(ids, keys.ID())
		n := start(t, env, "--data-dir="+dir+"/data")
		testkit.Until(t, "a backup", func() bool {
			return strings.Contains(n.body("/cluster/status"), "recovery_point")
		})
		n.put(key, "value")
		n.stop()
	}
	verify := func(status int, args ...string) string {
		t.Helper()
		code, out, errs := command(t, nil, append([]string{"backup", "verify", source}, args...)...)
		require.Equal(t, status, code, errs)
		return out + errs
	}
	needed := strings.Join(ids, ", ")
	require.Regexp(t, `time +20.*\nindex +\d+\nkeys +2\n.*\nencryption keys +`+needed, verify(0, "--key-file", keyFile))
	require.Contains(t, verify(1), needed)

	files, err := filepath.Glob(source + "/scheduled/*.snap")
	require.NoError(t, err)
	last := files[len(files)-1]
	require.NoError(t, os.Truncate(last, 300))
	require.Regexp(t, filepath.Base(last)+".*--until", verify(1, "--key-file", keyFile))
}

func TestVerifyFailsForBadRecordsAndReplacedFiles(t *testing.T) {
	t.Parallel()
	write := func(path string, h snapshot.Header) {
		f, err := os.Create(path)
		require.NoError(t, err)
		defer f.Close()
		w, err := snapshot.NewWriter(f, h)
		require.NoError(t, err)
		_, err = w.Close()
		require.NoError(t, err)
	}
	dir := t.TempDir()
	write(dir+"/old.snap", snapshot.Header{Index: 10})
	write(dir+"/increment.snap", snapshot.Header{Since: 10, Index: 20})
	write(dir+"/new.snap", snapshot.Header{Index: 20})
	require.NoError(t, os.Truncate(dir+"/new.snap", 30))
	code, out, errs := command(t, nil, "backup", "verify", dir)
	require.Equal(t, 1, code)
	require.Regexp(t, `index +20`, out)
	require.Contains(t, errs, "only with older backups")

	write(dir+"/new.snap", snapshot.Header{Index: 20, Keys: 1})
	code, _, errs = command(t, nil, "backup", "verify", dir)
	require.Equal(t, 1, code)
	require.Contains(t, errs, "header")
}

// found returns all files except the node's data.
func found(t *testing.T) (all []string) {
	t.Helper()
	err := filepath.WalkDir(".", func(path string, d os.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if path == "data" {
			return filepath.SkipDir
		}
		info, err := d.Info()
		if err == nil && !d.IsDir() {
			path += " " + info.Mode().String() + " " + info.ModTime().String()
		}
		all = append(all, path)
		return err
	})
	require.NoError(t, err)
	return all
}
