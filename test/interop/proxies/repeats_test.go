package proxies

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

// nginxWithKeys returns the defaults, and the lines of the guide that add an idempotency key.
func nginxWithKeys(t *testing.T) settings {
	t.Helper()
	s := nginxDefaults(t).with(t, "proxy_pass", guideBlock(t, "proxy_set_header Idempotency-Key")+"proxy_pass")
	s.text += guideBlock(t, "$request_id")
	s.name = "nginx-keys"
	return s
}

// delayFirstRequest returns another address of a node, at which the first request gets no
// response. That request reaches the node only when the test calls resume.
//
// It stands for a delay before the node's machine, which the node cannot see. It also closes the
// connection at once, to which nginx reacts as to its timeout of 60 s.
func delayFirstRequest(t *testing.T, n *harness.Node) (address string, resume func()) {
	t.Helper()
	forward := relayTo(n)
	var delayed atomic.Pointer[http.Request]
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if delayed.Load() != nil {
			forward.ServeHTTP(w, r)
			return
		}
		body, err := io.ReadAll(r.Body)
		assert.NoError(t, err)
		held := r.Clone(t.Context())
		held.Body = io.NopCloser(bytes.NewReader(body))
		delayed.Store(held)
		panic(http.ErrAbortHandler)
	}))
	t.Cleanup(server.Close)
	return server.Listener.Addr().String(), func() {
		response := httptest.NewRecorder()
		forward.ServeHTTP(response, delayed.Load())
		require.Equal(t, http.StatusOK, response.Code, response.Body)
	}
}

// A client gets 200 for a write that nginx has repeated, and writes again. Then the first request
// arrives. The defaults show that the test causes the harm.
func TestTheKeyOfNginxPreventsALateOverwrite(t *testing.T) {
	harness.Parallel(t)
	c := startCluster(t, 1)
	writes := []struct{ method, target, body string }{
		{http.MethodPut, "/kv/k", "old"},
		{http.MethodPut, "/kv/?key=k", "old"},
		{http.MethodDelete, "/kv/k", ""},
		{http.MethodPut, "/v1/kv/k?wait=10s", "old"}, // Consul's client can add wait to any request
		{http.MethodDelete, "/v1/kv/k", ""},
		{http.MethodPut, "/v1/txn", `[{"KV":{"Verb":"set","Key":"k","Value":"b2xk"}}]`},
	}
	for s, safe := range map[settings]bool{nginxDefaults(t): false, nginxWithKeys(t): true} {
		for _, w := range writes {
			ctx := testkit.Context(t)
			_, err := c.direct.Put(ctx, "k", []byte("initial"))
			require.NoError(t, err)
			node, resume := delayFirstRequest(t, c.Nodes[0])
			response, err := s.start(t, node).send(ctx, c.secret, w.method, w.target, []byte(w.body))
			require.NoError(t, err)
			require.NoError(t, response.Want(http.StatusOK), s.name)
			_, err = c.direct.Put(ctx, "k", []byte("new"))
			require.NoError(t, err)

			resume()
			response, err = c.Nodes[0].Get(ctx, "/kv/k?raw=true")
			require.NoError(t, err)
			require.Equal(t, safe, string(response.Body) == "new", "%s: %v: got %s", s.name, w, response.Body)
		}
	}
}

// nginx waits 60 s for a frozen node, and repeats its writes at the others. The client has 200, and
// writes new values. Then the node resumes.
func TestAFrozenNodeBehindNginxOverwritesNothing(t *testing.T) {
	harness.Parallel(t)
	c := startCluster(t, 3)
	p := nginxDefaults(t).start(t, c.addresses...)
	frozen := c.Other(c.Leader())
	frozen.Pause()
	const keys = 100
	var writers sync.WaitGroup
	for i := range keys {
		writers.Go(func() {
			ctx, cancel := context.WithTimeout(t.Context(), clientTimeout)
			defer cancel()
			for _, value := range []string{"old", "new"} {
				response, err := p.send(ctx, c.secret, http.MethodPut, fmt.Sprint("/kv/k/", i), []byte(value))
				if assert.NoError(t, err) {
					assert.NoError(t, response.Want(http.StatusOK))
				}
			}
		})
	}
	writers.Wait()
	frozen.Resume()
	frozen.WaitReady(testkit.Timeout)
	frozen.Stop() // it finishes its requests first

	for i := range keys {
		entry, err := c.direct.Get(testkit.Context(t), fmt.Sprint("k/", i))
		require.NoError(t, err)
		require.Equal(t, "new", string(entry.Value), "key %d", i)
	}
}

// A node applies a compare-and-set and fails before it responds.
func TestTheKeyOfNginxPreventsAFalseConflict(t *testing.T) {
	harness.Parallel(t)
	c := startCluster(t, 1)
	var lose atomic.Bool
	node := interceptWrites(t, c.Nodes[0], func(*http.Request) {
		if lose.Swap(false) {
			panic(http.ErrAbortHandler)
		}
	})
	for i, test := range []struct {
		settings
		method, path string
		status       int
		body         string
	}{
		{nginxDefaults(t), http.MethodPut, "/kv", http.StatusConflict, "the key exists"},
		{nginxDefaults(t), http.MethodPut, "/v1/kv", http.StatusOK, "false"},
		{nginxWithKeys(t), http.MethodPut, "/kv", http.StatusOK, "key set"},
		{nginxWithKeys(t), http.MethodPut, "/v1/kv", http.StatusOK, "true"},
		// nginx does not repeat these, so the client gets an unknown outcome.
		{nginxDefaults(t), http.MethodPost, "/kv", http.StatusBadGateway, "nginx"},
		{nginx(t), http.MethodPut, "/kv", http.StatusBadGateway, "nginx"},
	} {
		ctx := testkit.Context(t)
		key := fmt.Sprint("k", i)
		lose.Store(true)
		response, err := test.start(t, node).send(ctx, c.secret, test.method, test.path+"/"+key+"?cas=0", []byte("v"))
		require.NoError(t, err)
		require.Equal(t, test.status, response.Status, "case %d: %s", i, response.Body)
		require.Contains(t, string(response.Body), test.body, "case %d", i)
		_, err = c.direct.Get(ctx, key)
		require.NoError(t, err, "case %d", i)
	}
}

// A node applies a write of the Go client, which has no idempotency key, and fails before it
// responds.
func TestTheGoClientBehindNginxReportsNoFalseRefusal(t *testing.T) {
	harness.Parallel(t)
	c, ctx := startCluster(t, 1), testkit.Context(t)
	var lose atomic.Bool
	node := interceptWrites(t, c.Nodes[0], func(*http.Request) {
		if lose.Swap(false) {
			panic(http.ErrAbortHandler)
		}
	})
	stored, err := c.direct.Put(ctx, "old", nil)
	require.NoError(t, err)
	token, err := c.direct.ACL().CreateToken(ctx, client.TokenSpec{Policies: []string{"management"}})
	require.NoError(t, err)
	for name, write := range map[string]func(*client.Client) error{
		"put": func(c *client.Client) error {
			_, err := c.Put(ctx, "new", nil, client.CAS(0))
			return err
		},
		"delete": func(c *client.Client) error {
			_, err := c.Delete(ctx, "old", client.CAS(stored.ModifyIndex))
			return err
		},
		"delete a token": func(c *client.Client) error { return c.ACL().DeleteToken(ctx, token.ID) },
	} {
		p := nginxDefaults(t).start(t, node)
		lose.Store(true)
		err := write(newClient(t, client.Config{Addresses: []string{p.url}, Token: c.secret}))
		require.True(t, client.IsUnknownOutcome(err), "%s: %v", name, err)
	}
}

func TestTheKeyOfNginxBreaksNoRequest(t *testing.T) {
	harness.Parallel(t)
	c := startCluster(t, 1)
	p := nginxWithKeys(t).start(t, c.addresses...)
	ctx := testkit.Context(t)
	caller := harness.NewClient(p.address).As(c.secret).WithoutReuse()
	send := func(method, target, body string, header ...string) *harness.Response {
		t.Helper()
		response, err := caller.Do(ctx, method, p.prefix+target, []byte(body), header...)
		require.NoError(t, err)
		require.Less(t, response.Status, http.StatusMultipleChoices, "%s %s: %s", method, target, response.Body)
		return response
	}

	// The retry of a client gets the first result only if nginx keeps the client's key.
	written := send(http.MethodPut, "/kv/k?cas=0", "v", "Idempotency-Key", "order-17")
	send(http.MethodPut, "/kv/k?cas=0", "v", "Idempotency-Key", "order-17")

	// These requests refuse a key.
	var session struct{ ID string }
	require.NoError(t, send(http.MethodPost, "/sessions", `{"ttl":"1h"}`).JSON(&session))
	send(http.MethodPut, "/kv/lock?acquire="+session.ID+"&wait=1s", "")
	send(http.MethodPut, "/kv/?wait=1s&key=other&acquire="+session.ID, "")
	send(http.MethodDelete, "/lock-delays?key=lock", "")
	send(http.MethodPost, "/acl/tokens", `{"policies":["management"]}`)
	send(http.MethodPost, "/bulk", `{"ops":[{"op":"set","key":"bulk","value":"v"}]}`)
	export, err := c.konsul(t, p, "export", "--prefix", "bulk")
	require.NoError(t, err)
	_, err = c.konsul(t, p, "import", writeFile(t, export))
	require.NoError(t, err)
	_, err = c.konsul(t, p, "kv", "undo", fmt.Sprint(written.Index()), "--yes")
	require.NoError(t, err)
	_, err = c.direct.Get(ctx, "k")
	require.ErrorIs(t, err, client.ErrNotFound)
}
