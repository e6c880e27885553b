package cli_test

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/neogan74/konsul/internal/postmethod"
	"github.com/neogan74/konsul/internal/security/encryption"
	"github.com/neogan74/konsul/internal/snapshot"
	"github.com/neogan74/konsul/internal/testkit"
)

// aBackup returns a complete backup of n keys.
func aBackup(t *testing.T, n int) []byte {
	t.Helper()
	var b bytes.Buffer
	w, err := snapshot.NewWriter(&b, snapshot.Header{ClusterID: "c", Index: 9, CreatedAt: 1, Keys: uint64(n)})
	if err != nil {
		t.Fatal(err)
	}
	for i := range n {
		if err := w.Write(snapshot.Record{Key: []byte{byte(i)}, Version: 9, Value: []byte("value")}); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// handler starts a node that is only fn, and returns the flag with its address.
func handler(t *testing.T, fn http.HandlerFunc) (flag string) {
	t.Helper()
	s := httptest.NewServer(fn)
	t.Cleanup(s.Close)
	return "--http-addr=" + s.URL
}

// --timeout bounds each wait, not the complete transfer, because large backups take long.
func TestBackupsTakeAsLongAsTheyTake(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	whole := aBackup(t, 100)
	const timeout = 3 * time.Second
	at := handler(t, func(w http.ResponseWriter, r *http.Request) {
		if postmethod.Decode(r).Method == http.MethodPut {
			_, _ = io.Copy(io.Discard, r.Body)
			time.Sleep(timeout + timeout/5)
			io.WriteString(w, `{"index":10,"backup":{"index":9,"cluster_id":"c"}}`)
			return
		}
		const pieces = 25
		for i := range pieces {
			_, _ = w.Write(whole[len(whole)*i/pieces : len(whole)*(i+1)/pieces])
			w.(http.Flusher).Flush()
			time.Sleep(timeout / 20)
		}
	})
	file := filepath.Join(t.TempDir(), "a.snap")
	o := run(t, "", "backup", "save", at, "--timeout", timeout.String(), file)
	if o.code != 0 || !strings.Contains(o.stdout, "index 9, 100 keys") {
		t.Errorf("%+v", o)
	}
	o = run(t, "", "backup", "restore", "--yes", at, "--timeout", timeout.String(), file)
	if o.code != 0 || !strings.HasPrefix(o.stdout, "restored: ") {
		t.Errorf("%+v", o)
	}
}

// If a node stops sending, the command fails and removes the incomplete backup.
func TestABackupThatStandsStill(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	whole := aBackup(t, 100)
	hang := make(chan struct{})
	at := handler(t, func(w http.ResponseWriter, _ *http.Request) {
		_, _ = w.Write(whole[:len(whole)-1])
		w.(http.Flusher).Flush()
		<-hang
	})
	defer close(hang)
	dir := t.TempDir()
	o := run(t, "", "backup", "save", at, "--timeout", "3s", filepath.Join(dir, "a.snap"))
	if o.code != 1 || !strings.Contains(o.stderr, "no data was sent or received for 3s") {
		t.Errorf("%+v", o)
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("left behind: %v, %v", left, err)
	}
}

// --key-file is refused with --on-node. A key file from the environment is ignored.
func TestAKeyIsNotForTheNode(t *testing.T) {
	n := newNode(t, map[string]string{"POST /backup": `200 {"path":"x","index":1}`, "POST /restore": `200 {"index":1}`})
	at := "--http-addr=" + n.URL
	for _, args := range [][]string{{"backup", "save"}, {"backup", "restore", "--yes", "x"}} {
		args = append(args, at, "--on-node")
		o := run(t, "", append(args, "--key-file", "key")...)
		if o.code != 2 || !strings.Contains(o.stderr, "--key-file and --on-node exclude each other") {
			t.Errorf("%v: %+v", args, o)
		}
		t.Setenv("KONSUL_ENCRYPTION_KEY_FILE", "/none")
		if o := run(t, "", args...); o.code != 0 {
			t.Errorf("%v: %+v", args, o)
		}
	}
}

func TestARestoreWithAKeyRefusesAnUnencryptedSource(t *testing.T) {
	source, key := t.TempDir(), filepath.Join(t.TempDir(), "key")
	err := os.WriteFile(filepath.Join(source, "a.snap"), aBackup(t, 1), 0o600)
	if err := errors.Join(err, os.WriteFile(key, []byte(encryption.NewKeyLine()), 0o600)); err != nil {
		t.Fatal(err)
	}
	n := newNode(t, map[string]string{"PUT /snapshot": `200 {"index":10}`})
	args := []string{"backup", "restore", source, "--yes", "--key-file", key, "--http-addr=" + n.URL}
	if o := run(t, "", args...); o.code != 1 || !strings.Contains(o.stderr, "add --allow-unencrypted") {
		t.Errorf("without the flag: %+v", o)
	}
	if o := run(t, "", append(args, "--allow-unencrypted")...); o.code != 0 {
		t.Errorf("with the flag: %+v", o)
	}
}

// An existing file is only replaced with --force.
func TestASaveDoesNotReplaceAFile(t *testing.T) {
	whole := aBackup(t, 100)
	at := handler(t, func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(whole) })
	file := filepath.Join(t.TempDir(), "monday.snap")
	if err := os.WriteFile(file, []byte("precious"), 0o600); err != nil {
		t.Fatal(err)
	}
	content := func() string {
		b, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		return string(b)
	}
	o := run(t, "", "backup", "save", at, file)
	if o.code != 1 || !strings.Contains(o.stderr, "exists") || !strings.Contains(o.stderr, "--force") ||
		content() != "precious" {
		t.Errorf("%+v, and the file has %.20q", o, content())
	}
	if o := run(t, "", "backup", "save", at, "--force", file); o.code != 0 || content() != string(whole) {
		t.Errorf("%+v, and the file has %.20q", o, content())
	}
}

// With - a backup goes to standard output, or comes from standard input.
func TestABackupThroughPipes(t *testing.T) {
	t.Chdir(t.TempDir())
	whole := aBackup(t, 100)
	restored := make(chan []byte, 1)
	at := handler(t, func(w http.ResponseWriter, r *http.Request) {
		if postmethod.Decode(r).Method == http.MethodPut {
			b, _ := io.ReadAll(r.Body)
			restored <- b
			_, _ = io.WriteString(w, `{"index":10,"backup":{"index":9,"cluster_id":"c"}}`)
			return
		}
		_, _ = w.Write(whole)
	})
	o := run(t, "", "backup", "save", at, "-")
	if o.code != 0 || o.stdout != string(whole) {
		t.Fatalf("save -: status %d, %d bytes, want %d; %s", o.code, len(o.stdout), len(whole), o.stderr)
	}
	if o := run(t, o.stdout, "backup", "inspect", "--json", "-"); !strings.Contains(o.stdout, `"keys":100`) {
		t.Errorf("inspect -: %+v", o)
	}
	if o := run(t, o.stdout, "backup", "restore", at, "--yes", "-"); o.code != 0 {
		t.Fatalf("restore -: %+v", o)
	}
	if _, err := snapshot.NewReader(bytes.NewReader(<-restored)); err != nil {
		t.Errorf("what was sent: %v", err)
	}
	if left, err := os.ReadDir("."); err != nil || len(left) > 0 {
		t.Errorf("left behind: %v, %v", left, err)
	}
}

func TestAFileThatTheNodeCannotOpenChangesNothing(t *testing.T) {
	n := newNode(t, map[string]string{"POST /restore": `500 {"code":"permission","error":"x: permission denied"}`})
	o := run(t, "", "backup", "restore", "--http-addr="+n.URL, "--yes", "--on-node", "x")
	if o.code != 1 || !strings.Contains(o.stderr, "permission denied; nothing was changed") {
		t.Errorf("%+v", o)
	}
}

func TestARestoreIsConfirmed(t *testing.T) {
	at := handler(t, func(http.ResponseWriter, *http.Request) { t.Error("a node was asked") })
	if o := run(t, "", "backup", "restore", at, "x"); o.code != 2 || !strings.Contains(o.stderr, "--yes") {
		t.Errorf("%+v", o)
	}
}
