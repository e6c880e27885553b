package proxies

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

func TestTheCommandLineReportsTheErrorsOfAProxy(t *testing.T) {
	harness.Parallel(t)
	c := startCluster(t, 1)
	fails := func(p *proxy, args []string, texts ...string) {
		t.Helper()
		_, err := c.konsul(t, p, args...)
		for _, text := range append(texts, "the proxy at "+p.address) {
			require.ErrorContains(t, err, text)
		}
		require.NotContains(t, err.Error(), "<html>")
	}
	c.fill(t, 32)
	p := nginxDefaults(t).start(t, c.addresses...)
	file := filepath.Join(t.TempDir(), "backup")
	_, err := c.konsul(t, p, "backup", "save", file)
	require.NoError(t, err)
	restore := []string{"backup", "restore", "--yes", file}
	fails(p, restore, "HTTP 413", "raise the proxy's limit")
	fails(p, []string{"kv", "get", strings.Repeat("é", 2000)}, "HTTP 414", "raise the proxy's limit for URLs")
	closing := nginxDefaults(t).with(t, "proxy_pass", "lingering_close off; proxy_pass")
	fails(closing.start(t, c.addresses...), restore, "HTTP 413", "raise the proxy's limit")

	const unknown = "check whether the change was applied"
	put := []string{"kv", "put", "k", "v", "--timeout", "3s"}
	fails(nginxDefaults(t).start(t, testkit.Addr(t)), put, "HTTP 502", unknown, "check that the nodes are running")
	fails(haproxy(t).start(t, testkit.Addr(t)), put, "HTTP 503", unknown, "check that the nodes are running")

	slow := interceptWrites(t, c.Nodes[0], func(r *http.Request) { <-r.Context().Done() })
	save := []string{"backup", "save", "--on-node"}
	for _, s := range []settings{nginx(t), haproxy(t)} {
		fails(s.with(t, " 1h", " 2s").start(t, slow), save, "HTTP 504", unknown, "raise the proxy's timeout")
	}
}

// relayTo returns a handler that passes each request to a node.
func relayTo(n *harness.Node) *httputil.ReverseProxy {
	forward := &httputil.ReverseProxy{Transport: &http.Transport{DisableKeepAlives: true}}
	forward.Rewrite = func(r *httputil.ProxyRequest) { r.SetURL(&url.URL{Scheme: "http", Host: n.HTTP}) }
	forward.ErrorLog = hclog.NewNullLogger().StandardLogger(nil) // the proxies give up on purpose
	return forward
}

// interceptWrites returns another address of a node. There, hold runs between the node's response
// to a write and its delivery.
func interceptWrites(t *testing.T, n *harness.Node, hold func(*http.Request)) (address string) {
	t.Helper()
	forward := relayTo(n)
	forward.ModifyResponse = func(response *http.Response) error {
		if response.Request.Method != http.MethodGet {
			hold(response.Request)
		}
		return nil
	}
	server := httptest.NewServer(forward)
	t.Cleanup(server.Close)
	return server.Listener.Addr().String()
}

// A node applies a write and fails before it responds. A second attempt without an idempotency key
// would conflict with the first.
func TestAWriteWithALostResponseIsAppliedOnce(t *testing.T) {
	harness.Parallel(t)
	c := startCluster(t, 1)
	var lose atomic.Bool
	node := interceptWrites(t, c.Nodes[0], func(*http.Request) {
		if lose.Swap(false) {
			panic(http.ErrAbortHandler)
		}
	})
	for _, s := range append(recommended(t), nginxDefaults(t)) {
		lose.Store(true)
		_, err := c.konsul(t, s.start(t, node), "kv", "put", "command/"+s.name, "v", "--cas", "0")
		require.NoError(t, err)
		require.False(t, lose.Load())
	}
	for _, s := range recommended(t) {
		lose.Store(true)
		withoutKeys := newClient(t, client.Config{Addresses: []string{s.start(t, node).url}, Token: c.secret})
		_, err := withoutKeys.Put(testkit.Context(t), "go/"+s.name, nil, client.CAS(0))
		require.ErrorIs(t, err, client.ErrOutcomeUnknown, s.name)
	}
}

// The client's probes pass, because they reach other nodes than the one that has the write.
func TestTheCommandLineRetriesAWriteThatHangs(t *testing.T) {
	harness.Parallel(t)
	c := startCluster(t, 1)
	var hung atomic.Bool
	node := interceptWrites(t, c.Nodes[0], func(r *http.Request) {
		if !hung.Swap(true) {
			<-r.Context().Done()
		}
	})
	_, err := c.konsul(t, nginx(t).start(t, node), "kv", "put", "k", "v", "--cas", "0")
	require.NoError(t, err)
}

// By default, nginx uses HTTP/1.0, in which the end of the connection is the end of a response.
// The export is larger than the buffers of the sockets, so the node is still sending at the fault.
func TestAResponseThatIsCutOffDoesNotLookComplete(t *testing.T) {
	harness.Parallel(t)
	c := startCluster(t, 1)
	c.fill(t, 96)
	p := nginxDefaults(t).with(t, "proxy_pass", "proxy_buffering off; proxy_pass").start(t, c.addresses...)
	ctx := testkit.Context(t)
	export := func(secret string, fault func()) error {
		request, err := http.NewRequestWithContext(ctx, http.MethodGet, p.url+"/export", nil)
		require.NoError(t, err)
		request.Header.Set("Authorization", "Bearer "+secret)
		response, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(request)
		require.NoError(t, err)
		defer response.Body.Close()
		if response.StatusCode != http.StatusOK {
			return fmt.Errorf("status %d", response.StatusCode)
		}
		fault()
		_, err = io.Copy(io.Discard, response.Body)
		return err
	}
	require.NoError(t, export(c.secret, func() {}))

	token, err := c.direct.ACL().CreateToken(ctx, client.TokenSpec{Policies: []string{"management"}})
	require.NoError(t, err)
	revoke := func() { require.NoError(t, c.direct.ACL().DeleteToken(ctx, token.ID)) }
	require.ErrorIs(t, export(token.Secret, revoke), io.ErrUnexpectedEOF)
	require.ErrorIs(t, export(c.secret, c.Nodes[0].Kill9), io.ErrUnexpectedEOF)
}
