package proxies

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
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

// freezeFirstRequest returns another address of a node, at which the first request gets no
// response. That request reaches the node only when the test calls resume.
//
// A real frozen node applies only some of its requests when it resumes: it races with the end of
// their connections. This one always applies it. It also closes the connection at once, to which
// nginx reacts as to its timeout of 60 s.
func freezeFirstRequest(t *testing.T, n *harness.Node) (address string, resume func()) {
	t.Helper()
	forward := relayTo(n)
	var frozen atomic.Pointer[http.Request]
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if frozen.Load() != nil {
			forward.ServeHTTP(w, r)
			return
		}
		body, err := io.ReadAll(r.Body)
		assert.NoError(t, err)
		held := r.Clone(t.Context())
		held.Body = io.NopCloser(bytes.NewReader(body))
		frozen.Store(held)
		panic(http.ErrAbortHandler)
	}))
	t.Cleanup(server.Close)
	return server.Listener.Addr().String(), func() {
		response := httptest.NewRecorder()
		forward.ServeHTTP(response, frozen.Load())
		require.Equal(t, http.StatusOK, response.Code, response.Body)
	}
}

// A client gets 200 for a write that nginx has repeated, and writes again. Then the first node
// resumes. The defaults show that the test causes the harm.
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
			node, resume := freezeFirstRequest(t, c.Nodes[0])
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
