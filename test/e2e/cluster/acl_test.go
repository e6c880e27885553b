//go:build e2e

package cluster

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/neogan74/konsul/internal/snapshot"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

// issued is the answer that has a token's secret.
type issued struct{ ID, Secret string }

// manage sends a request to /acl and returns the token in the answer. body may be nil.
func manage(t testing.TB, c *harness.Client, method, path string, body any) issued {
	t.Helper()
	var text []byte
	if body != nil {
		text, _ = json.Marshal(body)
	}
	a, err := c.Do(testkit.Context(t), method, "/acl/"+path, text)
	if err != nil {
		t.Fatal(err)
	}
	if a.Status/100 != 2 {
		t.Fatal(a.Err())
	}
	var got issued
	if err := a.JSON(&got); err != nil {
		t.Fatal(err)
	}
	return got
}

// statusOf returns the status of a request, 0 without an answer.
func statusOf(t testing.TB, c *harness.Client, method, target, body string) int {
	t.Helper()
	a, err := c.Do(testkit.Context(t), method, target, []byte(body))
	if err != nil {
		t.Error(err)
		return 0
	}
	return a.Status
}

// guarded starts three nodes that need tokens.
func guarded(t testing.TB, secret string, env ...string) (c *harness.Cluster, management string) {
	t.Helper()
	c = harness.New(t, harness.Options{Nodes: 3, Env: stableSettings(append(env, "KONSUL_ACL_ENABLED", "true")...)})
	for _, n := range c.Nodes {
		n.SetSecrets(secret)
		n.Start()
	}
	c.WaitReady(testkit.Timeout)
	management = manage(t, c.Nodes[0].Client, "POST", "bootstrap", map[string]any{}).Secret
	for _, n := range c.Nodes {
		n.Token = management
	}
	return c, management
}

func TestTokens(t *testing.T) {
	harness.Parallel(t)
	tokensScenario(t)
}

func BenchmarkTokens(b *testing.B) { tokensScenario(b) }

func tokensScenario(t testing.TB) {
	secret := harness.NewSecret()
	c, management := guarded(t, secret)
	nobody := c.Nodes[1].As("")
	for target, want := range map[string]int{
		"/kv/a":           401,
		"/cluster/status": 401,
		"/metrics":        401,
		"/health":         401,
		"/acl/tokens":     401,
		"/health/ready":   200,
		"/health/live":    200,
	} {
		if got := statusOf(t, nobody, "GET", target, ""); got != want {
			t.Errorf("GET %s without a token: %d, want %d", target, got, want)
		}
	}
	if got := statusOf(t, nobody, "POST", "/acl/bootstrap", "{}"); got != 409 {
		t.Errorf("a second first token: %d", got)
	}

	manage(t, c.Nodes[1].Client, "PUT", "policies/app", map[string]any{
		"rules": map[string]any{"keys": map[string]string{"app/": "write"}},
	})
	app := manage(t, c.Nodes[2].Client, "POST", "tokens", map[string]any{"policies": []string{"app"}})
	leader := c.Leader()
	through, other := c.Other(leader).As(app.Secret), leader.As(app.Secret)
	testkit.Eventually(t, "the token to be known", func() error {
		_, err := through.Put(testkit.Context(t), "app/a", []byte("1"), "")
		return err
	})
	if e, err := other.Read(testkit.Context(t), "app/a", ""); err != nil || e.Value != "1" {
		t.Errorf("%q, %v", e.Value, err)
	}
	for _, target := range []string{"/kv/other", "/cluster/status", "/snapshot", "/acl/tokens"} {
		if got := statusOf(t, through, "GET", target, ""); got != 403 {
			t.Errorf("GET %s with a token for app/: %d", target, got)
		}
	}

	c.SameDigest() // every node has the token
	endsWatches(t, c, app)
	for _, n := range c.Nodes {
		n.Restart()
	}
	c.WaitReady(testkit.Timeout)
	if got := statusOf(t, through, "GET", "/kv/app/a", ""); got != 401 {
		t.Errorf("a deleted token after a restart: %d", got)
	}
	late := c.AddNode()
	late.SetSecrets(secret)
	late.Start()
	late.WaitReady(testkit.Timeout)
	late.Token = management
	if e, err := late.Read(testkit.Context(t), "app/a", ""); err != nil || e.Value != "1" {
		t.Errorf("through the new node: %q, %v", e.Value, err)
	}
	restores(t, c)
	bringsIn(t, c, secret)
}

// bringsIn makes a new node join on request, before it has the tokens of the cluster.
func bringsIn(t testing.TB, c *harness.Cluster, secret string) {
	t.Helper()
	n := c.AddNode()
	n.SetSecrets(secret)
	n.SetEnv("KONSUL_JOIN", "")
	n.SetEnv("KONSUL_BOOTSTRAP_EXPECT", "0")
	n.Start()
	join := func() (string, error) {
		out, err := exec.Command(n.Binary(), "cluster", "join", c.Nodes[0].HTTP, "--http-addr", n.HTTP).CombinedOutput()
		return string(out), err
	}
	testkit.Eventually(t, "the node to join", func() error {
		out, err := join()
		if err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})
	n.WaitReady(testkit.Timeout)
	if out, err := join(); err == nil || !strings.Contains(out, "cluster: write is needed") {
		t.Errorf("a member needs no token: %v, %s", err, out)
	}
}

// endsWatches deletes a token and checks that its watch on every node ends within a second.
func endsWatches(t testing.TB, c *harness.Cluster, app issued) {
	t.Helper()
	ended := make(chan time.Time, len(c.Nodes))
	for _, n := range c.Nodes {
		w, err := n.As(app.Secret).Watch(t.Context(), "prefix=app/", 0)
		if err != nil {
			t.Fatal(err)
		}
		go func() {
			defer w.Close()
			w.Discard()
			ended <- time.Now()
		}()
	}
	if got := statusOf(t, c.Nodes[0].Client, "DELETE", "/acl/tokens/"+app.ID, ""); got != 200 {
		t.Fatalf("deleting the token: %d", got)
	}
	deleted := time.Now()
	for range c.Nodes {
		select {
		case at := <-ended:
			testkit.AtMost(t, "time until a watch ends", at.Sub(deleted), time.Second)
		case <-time.After(testkit.Timeout):
			t.Fatal("a watch of the deleted token goes on")
		}
	}
}

// restores checks that a restore keeps the cluster's tokens, unless it is to replace them.
func restores(t testing.TB, c *harness.Cluster) {
	t.Helper()
	n := c.Nodes[0]
	backup, err := n.Get(testkit.Context(t), "/snapshot")
	if err != nil || backup.Status != 200 {
		t.Fatalf("%v, %v", backup, err)
	}
	later := manage(t, n.Client, "POST", "tokens", map[string]any{"policies": []string{"read-only"}})
	for _, restore := range []struct {
		query string
		want  int
	}{{"", 200}, {"?with_acl=true", 401}} {
		a, err := n.Do(testkit.Context(t), "PUT", "/snapshot"+restore.query, backup.Body)
		if err != nil || a.Status != 200 {
			t.Fatalf("restore%s: %v, %v", restore.query, a.Err(), err)
		}
		for _, each := range c.Nodes {
			testkit.Eventually(t, "the node to follow", func() error {
				if got := statusOf(t, each.As(later.Secret), "GET", "/kv/app/a", ""); got != restore.want {
					return fmt.Errorf("after restore%s a later token gets %d", restore.query, got)
				}
				return nil
			})
			if got := statusOf(t, each.Client, "GET", "/acl/self", ""); got != 200 {
				t.Errorf("after restore%s the management token gets %d", restore.query, got)
			}
		}
	}
}

// No secret leaves the answer that it is for.
func TestSecretsAreShownNowhere(t *testing.T) {
	harness.Parallel(t)
	secret := harness.NewSecret()
	c, management := guarded(t, secret)
	n := c.Nodes[0]
	token := manage(t, n.Client, "POST", "tokens", map[string]any{"policies": []string{"management"}})
	rotated := manage(t, n.Client, "POST", "tokens/"+token.ID+"/rotate", nil)
	secrets := []string{strings.TrimSpace(secret), management, token.Secret, rotated.Secret}

	c.SameDigest() // every node has the new secret
	places := map[string][]byte{}
	read := func(name string, c *harness.Client, method, target string) {
		a, err := c.Do(testkit.Context(t), method, target, nil)
		if err != nil {
			t.Fatal(err)
		}
		places[name] = a.Body
	}
	read("an error", n.As(token.Secret), "GET", "/kv/a") // the secret from before the rotation
	for _, target := range []string{"/metrics", "/health", "/acl/tokens", "/acl/self", "/export", "/cluster/status"} {
		read("GET "+target, n.As(rotated.Secret), "GET", target)
	}
	run := func(name string, cmd *exec.Cmd) {
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v\n%s", name, err, out)
		}
		places[name] = out
	}
	file := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(file, []byte(rotated.Secret), 0o600); err != nil {
		t.Fatal(err)
	}
	run("--print-config", exec.Command(n.Binary(), "--print-config", "--acl-enabled",
		"--tls-cluster-key-file", harness.ClusterSecret(t), "--acl-bootstrap-token-file", file))
	follow := exec.Command(n.Binary(), "kv", "watch", "--http-addr", n.HTTP, "--token-file", file)
	if err := follow.Start(); err != nil {
		t.Fatal(err)
	}
	run("the list of processes", exec.Command("ps", "-ewwo", "args"))
	_ = follow.Process.Kill()
	_ = follow.Wait()

	backup, err := n.Get(testkit.Context(t), "/snapshot")
	if err != nil {
		t.Fatal(err)
	}
	src, err := snapshot.NewReader(bytes.NewReader(backup.Body))
	if err != nil {
		t.Fatal(err)
	}
	var records bytes.Buffer
	for {
		r, err := src.Next()
		if err != nil {
			break
		}
		records.Write(r.Key)
		records.Write(r.Value)
	}
	places["a backup"] = records.Bytes()
	for _, n := range c.Nodes {
		places["the log of "+n.Name] = []byte(n.Log(64 << 20))
	}
	for place, text := range places {
		if len(text) == 0 {
			t.Errorf("%s is empty", place)
		}
		for i, s := range secrets {
			if bytes.Contains(text, []byte(s)) {
				t.Errorf("%s has secret %d in it", place, i)
			}
		}
	}
}

// The first token comes from a file, and again after all management tokens were lost.
func TestTheFirstToken(t *testing.T) {
	harness.Parallel(t)
	n := harness.New(t,
		harness.Options{Env: settings("KONSUL_ACL_ENABLED", "true", "KONSUL_METRICS_PUBLIC", "true")}).Nodes[0]
	file, secret := filepath.Join(n.Dir, "token"), strings.TrimSpace(harness.NewSecret())
	if err := os.WriteFile(file, []byte(secret+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	n.SetSecrets(harness.NewSecret())
	n.SetEnv("KONSUL_ACL_BOOTSTRAP_TOKEN_FILE", file)
	n.Start()
	n.WaitReady(testkit.Timeout)
	want := func(token, method, target string, status int) {
		t.Helper()
		testkit.Eventually(t, "the answer", func() error {
			if got := statusOf(t, n.As(token), method, target, ""); got != status {
				return fmt.Errorf("%s %s: %d, want %d", method, target, got, status)
			}
			return nil
		})
	}
	want(secret, "GET", "/acl/tokens", 200)
	want("", "POST", "/acl/bootstrap", 409)
	want("", "GET", "/metrics", 200)
	want("", "GET", "/health", 200)
	want("", "GET", "/kv/a", 401)

	reset := func(args ...string) (string, error) {
		args = append([]string{"acl", "bootstrap", "--reset", "--data-dir", n.DataDir}, args...)
		out, err := exec.Command(n.Binary(), args...).CombinedOutput()
		return string(out), err
	}
	if out, err := reset(); fmt.Sprint(err) != "exit status 1" || !strings.Contains(out, "running") {
		t.Errorf("a running node was reset: %v, %s", err, out)
	}
	n.Stop()
	if out, err := reset(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	n.Start()
	n.WaitReady(testkit.Timeout)
	want("", "POST", "/acl/bootstrap", 201)
	want("", "POST", "/acl/bootstrap", 409)
	want(secret, "GET", "/acl/tokens", 200)

	n.Stop()
	nextFile, next := filepath.Join(n.Dir, "next"), strings.TrimSpace(harness.NewSecret())
	if err := os.WriteFile(nextFile, []byte(next+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if out, err := reset("--secret-file", nextFile); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	n.Start()
	n.WaitReady(testkit.Timeout)
	want(next, "GET", "/acl/tokens", 200)
	want("", "POST", "/acl/bootstrap", 409)
}
