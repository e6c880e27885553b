//go:build e2e

package cluster

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/neogan74/konsul/internal/security/encryption"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

// The files of a test: a full backup, an increment on it, and the key if they are encrypted.
const (
	keptFull, keptInc = "full.snap", "inc.snap"
	keptKey           = "key"
)

// kept is the expected content of the two files, by their names. Digests are not compared,
// because another cluster has other members.
type kept map[string]expected

func TestBackupsRestoreAllKindsOfData(t *testing.T) {
	t.Parallel()
	for name, encrypted := range map[string]bool{"plain": false, "encrypted": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			readBackups(t, dir, writeBackups(t, dir, encrypted))
		})
	}
}

// readBackups verifies, lists and restores the backups in dir, into a running node and into an
// empty data directory.
func readBackups(t *testing.T, dir string, want kept) {
	t.Helper()
	n := harness.New(t, harness.Options{Nodes: 1}).Nodes[0]
	backups := filepath.Join(n.Dir, "backups")
	var withKey []string
	for _, name := range []string{keptFull, keptInc, keptKey} {
		err := copyFile(filepath.Join(dir, name), filepath.Join(backups, name))
		if name == keptKey && err == nil {
			n.SetEnv("KONSUL_ENCRYPTION_KEY_FILE", filepath.Join(backups, keptKey))
			withKey = []string{"--key-file", filepath.Join(backups, keptKey)}
		}
		if err != nil && (name != keptKey || !errors.Is(err, os.ErrNotExist)) {
			t.Fatal(err)
		}
	}
	for name, w := range want {
		out := konsulIn(t, n, 0, append([]string{"backup", "inspect", name, "--json"}, withKey...)...)
		if !strings.Contains(out, fmt.Sprintf(`"index":%d,`, w.Index)) {
			t.Errorf("%s is inspected as %s; it is of index %d", name, out, w.Index)
		}
		if withKey != nil {
			if out := konsulIn(t, n, 1, "backup", "inspect", name); !strings.Contains(out, "--key-file") {
				t.Errorf("without a key %s is inspected as %s", name, out)
			}
		}
	}
	n.Start()
	n.WaitReady(testkit.Timeout)
	list, err := n.Get(testkit.Context(t), "/backups")
	if err != nil {
		t.Fatal(err)
	}
	for _, part := range []string{
		fmt.Sprintf(`/full.snap","size_bytes":%d,"index":%d,`, sizeOf(t, dir, keptFull), want[keptFull].Index),
		fmt.Sprintf(`/inc.snap","size_bytes":%d,"index":%d,"since":%d,`,
			sizeOf(t, dir, keptInc), want[keptInc].Index, want[keptFull].Index),
	} {
		if !strings.Contains(string(list.Body), part) {
			t.Errorf("the list has no %s: %s", part, list.Body)
		}
	}
	mustPut(t, n, "not in it", "x")
	for _, name := range []string{keptInc, keptFull, keptInc} { // again, to test the deletions of an increment
		chain := []string{keptFull}
		if name == keptInc {
			chain = append(chain, keptInc)
		}
		a, err := n.Post(testkit.Context(t), "/restore", map[string]any{"path": chain})
		if err == nil {
			err = a.Want(http.StatusOK)
		}
		if err != nil {
			t.Fatal(err)
		}
		sameAsKept(t, n, want[name], want[keptInc])
	}
	other := harness.New(t, harness.Options{Nodes: 1}).Nodes[0]
	konsulIn(t, n, 0,
		append([]string{"backup", "restore", keptFull, keptInc, "--data-dir", other.DataDir}, withKey...)...)
	if withKey != nil {
		other.SetEnv("KONSUL_ENCRYPTION_KEY_FILE", withKey[1])
	}
	other.Start()
	other.WaitReady(testkit.Timeout)
	sameAsKept(t, other, want[keptInc], want[keptInc])
	mustPut(t, other, "goes on", "x")
}

// sameAsKept compares a node with the content of a backup; all has the keys of all backups.
func sameAsKept(t *testing.T, n *harness.Node, want, all expected) {
	t.Helper()
	got := look(t, n, all.Entries)
	for key := range all.Entries {
		answer, ok := want.Entries[key]
		switch {
		case !ok && !strings.Contains(got.Entries[key], "key_not_found"):
			t.Errorf("%q is %s, it was not there", key, got.Entries[key])
		case ok && got.Entries[key] != answer:
			t.Errorf("%q is %s, it was %s", key, got.Entries[key], answer)
		}
	}
	for path, answer := range want.Answers {
		if withoutTime(got.Answers[path]) != withoutTime(answer) {
			t.Errorf("%s answers %s, it was %s", path, got.Answers[path], answer)
		}
	}
	list, err := n.List(testkit.Context(t), "", "")
	if err != nil {
		t.Fatal(err)
	}
	if uint64(len(list)) != want.Records {
		t.Errorf("there are %d keys, there were %d", len(list), want.Records)
	}
}

// konsulIn runs a command in the node's backup directory and returns its output.
func konsulIn(t *testing.T, n *harness.Node, code int, args ...string) string {
	t.Helper()
	cmd := exec.Command(n.Binary(), args...)
	cmd.Dir = filepath.Join(n.Dir, "backups")
	out, _ := cmd.CombinedOutput() // the exit status is checked below
	if got := cmd.ProcessState.ExitCode(); got != code {
		t.Fatalf("konsul %s: exit %d, want %d: %s", strings.Join(args, " "), got, code, out)
	}
	return string(out)
}

func sizeOf(t *testing.T, dir, name string) int64 {
	t.Helper()
	info, err := os.Stat(filepath.Join(dir, name))
	if err != nil {
		t.Fatal(err)
	}
	return info.Size()
}

// writeBackups fills a node with all kinds of data and saves backups of it.
func writeBackups(t *testing.T, to string, encrypted bool) kept {
	t.Helper()
	n := harness.New(t, harness.Options{Nodes: 1}).Nodes[0]
	n.SetEnv("KONSUL_RAFT_NODE_ID", "n1")
	if encrypted {
		key := filepath.Join(to, keptKey)
		if err := os.WriteFile(key, []byte(encryption.NewKeyLine()), 0o600); err != nil {
			t.Fatal(err)
		}
		n.SetEnv("KONSUL_ENCRYPTION_KEY_FILE", key)
	}
	n.Start()
	n.WaitReady(testkit.Timeout)
	all := kept{}
	save := func(name string, since uint64, keys map[string]string) {
		t.Helper()
		a, err := n.Post(testkit.Context(t), "/backup", map[string]any{"path": name, "since": since})
		if err == nil {
			err = a.Want(http.StatusOK)
		}
		var made struct{ Index, Keys uint64 }
		if err == nil {
			err = a.JSON(&made)
		}
		if err == nil {
			err = copyFile(filepath.Join(n.Dir, "backups", name), filepath.Join(to, name))
		}
		if err != nil {
			t.Fatal(err)
		}
		e := look(t, n, maps.Clone(keys))
		e.Index, e.Records = made.Index, made.Keys
		all[name] = e
	}
	keys := fillWithSome(t, n, func(keys map[string]string) { save(keptFull, 0, keys) })
	if _, err := n.Delete(testkit.Context(t), "dir/07"); err != nil { // it is in the full backup
		t.Fatal(err)
	}
	mustPut(t, n, "dir/08", "changed")
	save(keptInc, all[keptFull].Index, keys)
	return all
}

// expected is the content of a backup.
type expected struct {
	Index, Records uint64
	Entries        map[string]string // key -> response to GET /kv/key
	Answers        map[string]string // path -> response
}

// reads are requests whose answers are compared.
var reads = []string{"/services", "/services?detail=true&tag=blue", "/kv?prefix=dir/&limit=100"}

// withoutTime removes values that count down from an answer.
func withoutTime(answer string) string {
	var v any
	if json.Unmarshal([]byte(answer), &v) != nil {
		return answer
	}
	drop(v)
	b, _ := json.Marshal(v) // v was decoded from JSON
	return string(b)
}

func drop(v any) {
	switch x := v.(type) {
	case map[string]any:
		delete(x, "expires_in")
		for _, inner := range x {
			drop(inner)
		}
	case []any:
		for _, inner := range x {
			drop(inner)
		}
	}
}

// look sends all requests that are compared.
func look(t *testing.T, n *harness.Node, keys map[string]string) expected {
	t.Helper()
	out := expected{Entries: map[string]string{}, Answers: map[string]string{}}
	get := func(path string) string {
		a, err := n.Get(testkit.Context(t), path)
		if err != nil {
			t.Fatal(err)
		}
		return withoutTime(string(a.Body))
	}
	for key := range keys {
		out.Entries[key] = get(harness.KeyPath(key))
	}
	for _, path := range reads {
		out.Answers[path] = get(path)
	}
	return out
}

// fillWithSome writes all kinds of data and returns the keys. It calls between after a part of
// them, with the keys written so far.
func fillWithSome(t *testing.T, n *harness.Node, between func(keys map[string]string)) map[string]string {
	t.Helper()
	do := func(method, path string, body any, header ...string) *harness.Response {
		t.Helper()
		var raw []byte
		switch b := body.(type) {
		case nil:
		case []byte:
			raw = b
		default:
			var err error
			raw, err = json.Marshal(b)
			if err != nil {
				t.Fatal(err)
			}
			header = append(header, "Content-Type", "application/json")
		}
		a, err := n.Do(testkit.Context(t), method, path, raw, header...)
		if err == nil && a.Status/100 != 2 {
			err = a.Err()
		}
		if err != nil {
			t.Fatalf("%s %s: %v", method, path, err)
		}
		return a
	}
	keys := map[string]string{}
	put := func(key string, body any, header ...string) {
		keys[key] = ""
		do("PUT", harness.KeyPath(key), body, header...)
	}
	for i := range 60 {
		put(fmt.Sprintf("dir/%02d", i), map[string]any{"value": fmt.Sprint("value ", i), "flags": i})
	}
	put("binary", []byte{0, 255, 1, 254}, "Content-Type", "application/octet-stream")
	put("over and over", map[string]any{"value": "first"})
	put("over and over", map[string]any{"value": "second"})
	put("a ttl", map[string]any{"value": "for a long time", "ttl": "87600h"})
	put("once", map[string]any{"value": "only"}, "Idempotency-Key", "the same")
	put("gone", map[string]any{"value": "soon"})
	do("DELETE", harness.KeyPath("gone"), nil)
	do("POST", "/batch/set", map[string]any{"items": map[string]string{"batch/a": "1", "batch/b": "2"}})
	between(keys)
	// Data after the snapshot is only in the log, or in an increment.
	do("PUT", "/services/web", map[string]any{
		"id":      "web-1",
		"address": "10.0.0.1",
		"port":    80,
		"tags":    []string{"blue"},
		"meta":    map[string]string{"zone": "a"},
		"ttl":     "24h",
	})
	do("PUT", "/services/web", map[string]any{"id": "web-2", "address": "10.0.0.2", "port": 80})
	do("PUT", "/services/old", map[string]any{"address": "10.0.0.3", "port": 1})
	do("DELETE", "/services/old", nil)
	session, err := n.CreateSession(testkit.Context(t), 23*time.Hour, 0)
	if err != nil {
		t.Fatal(err)
	}
	keys["locked"] = ""
	if _, err := n.Acquire(testkit.Context(t), "locked", session, []byte("by a session")); err != nil {
		t.Fatal(err)
	}
	put("last", map[string]any{"value": "of all"})
	return keys
}
