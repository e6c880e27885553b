package client_test

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

// TestAProxyIsNamed checks that errors between the client and the node name the proxy.
func TestAProxyIsNamed(t *testing.T) {
	for name, tc := range map[string]struct {
		proxy respondFunc // nil = there is no listener
		says  string      // P stands for the proxy
	}{
		"an error page":       {says(502, "<html>"), "the proxy P responded instead of node.example:8500: Bad Gateway"},
		"a page":              {says(200, "<html>"), "the proxy P responded instead of node.example:8500"},
		"no response":         {hangUp, "no response from node.example:8500 through the proxy P"},
		"a proxy that is off": {nil, "cannot connect to node.example:8500 through the proxy P"},
		"Konsul's own error":  {failure(403, "forbidden"), "it is forbidden (forbidden, HTTP 403)"},
	} {
		t.Run(name, func(t *testing.T) {
			at := "http://" + testkit.Addr(t)
			if tc.proxy != nil {
				at = newDouble(t, tc.proxy).URL
			}
			proxy, err := url.Parse(at)
			if err != nil {
				t.Fatal(err)
			}
			c := newClient(t, client.Config{Addresses: []string{"node.example"}, RetryTimeout: -1,
				HTTPClient: &http.Client{Transport: &http.Transport{Proxy: http.ProxyURL(proxy)}}})
			_, err = c.Get(testkit.Context(t), "k")
			var failed *client.Error
			if !errors.As(err, &failed) ||
				!strings.Contains(err.Error(), strings.ReplaceAll(tc.says, "proxy P", "proxy "+proxy.Host)) {
				t.Errorf("error %v", err)
			}
			if named := failed != nil && failed.Proxy == proxy.Host; named != strings.Contains(tc.says, "the proxy P") {
				t.Errorf("proxy %q", failed.Proxy)
			}
		})
	}
}

func TestAProxyHasNoResultOfAnEarlierAttempt(t *testing.T) {
	for name, proxy := range map[string]respondFunc{
		"a page":           says(404, "404 page not found"),
		"JSON with a code": failure(404, "not_found"),
		"a redirect":       says(302, ""),
	} {
		bubble.Run(t, name, func(t *testing.T) {
			ctx := testkit.Context(t)
			_, err := to(t, newDouble(t, script(hangUp, proxy))).Put(ctx, "a", nil, client.IdempotencyKey("1"))
			require.ErrorIs(t, err, client.ErrOutcomeUnknown)

			// On a connection that it has used before, net/http repeats the request by itself.
			c := to(t, newDouble(t, script(says(200, "{}"), hangUp, proxy)))
			_, err = c.Put(ctx, "a", nil)
			require.NoError(t, err)
			_, err = c.Put(ctx, "a", nil, client.IdempotencyKey("1"))
			require.ErrorIs(t, err, client.ErrOutcomeUnknown)
		})
	}
}

func TestALoadBalancerReportsItsOwnFailure(t *testing.T) {
	for status, want := range map[int]struct {
		text string
		kind error
	}{
		413: {"refused the request as too large", client.ErrTooLarge},
		414: {"refused the URL as too long", client.ErrNotKonsul},
		502: {"could not reach a node", client.ErrOutcomeUnknown},
		503: {"has no node available", client.ErrOutcomeUnknown},
		504: {"stopped waiting", client.ErrOutcomeUnknown},
	} {
		ctx := testkit.Context(t)
		d := newDouble(t, says(status, "<html>"))
		c := to(t, d)
		_, putErr := c.Put(ctx, "k", nil)
		_, restoreErr := c.Backups().RestoreFrom(ctx, strings.NewReader("backup"), client.RestoreOptions{})
		for _, err := range []error{putErr, restoreErr} {
			require.ErrorContains(t, err, "the proxy at "+d.Listener.Addr().String()+" "+want.text)
			require.NotContains(t, err.Error(), "html")
			require.ErrorIs(t, err, want.kind)
			require.NotErrorIs(t, err, client.ErrNotApplied)
		}
		require.Len(t, d.requests(), 2)
	}
}

// The proxy responds and closes the connection while the client is sending. The client may notice
// either first, so the test makes many uploads.
func TestARefusalDuringAnUploadIsReported(t *testing.T) {
	testkit.Long(t)
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		conn, _, _ := http.NewResponseController(w).Hijack()
		io.WriteString(conn, "HTTP/1.1 413 Request Entity Too Large\r\nContent-Length: 0\r\n\r\n")
		conn.Close()
	}))
	defer proxy.Close()
	c := newClient(t, client.Config{Addresses: []string{proxy.URL}})
	backup := make([]byte, 32<<20)
	for range 100 {
		_, err := c.Backups().RestoreFrom(testkit.Context(t), bytes.NewReader(backup), client.RestoreOptions{})
		require.ErrorIs(t, err, client.ErrTooLarge)
	}
}

func TestAClientRetriesAtItsLoadBalancer(t *testing.T) {
	ctx := testkit.Context(t)
	d := newDouble(t, script(says(502, "<html>"), says(504, "<html>"), says(200, "{}")))
	c := newClient(t, client.Config{Addresses: []string{d.URL + "/konsul/"}, AutoIdempotency: true})
	_, err := c.Put(ctx, "k", nil)
	require.NoError(t, err)

	require.ErrorIs(t, c.DestroySession(ctx, "../kv/k"), client.ErrBadRequest)

	require.Len(t, d.requests(), 3)
	for _, r := range d.requests() {
		require.Equal(t, "/konsul/kv/k", r.URI)
	}
}

// A proxy repeats no POST. A node of the previous version refuses one that names another method.
func TestWritesGoAsPost(t *testing.T) {
	for _, old := range []respondFunc{
		nil,
		failure(http.StatusMethodNotAllowed, "method_not_allowed"),
		says(http.StatusBadRequest, `{"error":"unknown parameter \"method\"","code":"bad_request"}`),
	} {
		bubble.Serial(t, func(t *testing.T) {
			var asked []string
			node := bubble.NewServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				asked = append(asked, r.Method+" "+r.RequestURI)
				if old != nil && r.Method == http.MethodPost {
					old(w, r, 0)
					return
				}
				reply(w, http.StatusOK, "{}")
			}))
			_, err := newClient(t, client.Config{Addresses: []string{node.URL}}).Delete(t.Context(), "k", client.CAS(7))
			require.NoError(t, err)
			want := []string{"POST /kv/k?method=DELETE&cas=7"}
			if old != nil {
				want = append(want, "DELETE /kv/k?cas=7")
			}
			require.Equal(t, want, asked)
		})
	}
}

// A host agent of the previous version knows only this form, and adds its default token to any
// other.
func TestALogoutWithoutATokenKeepsItsMethod(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		agent := bubble.NewServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			reply(w, http.StatusUnauthorized, `{"code":"unauthenticated","error":"`+r.Method+`"}`)
		}))
		err := newClient(t, client.Config{Addresses: []string{agent.URL}}).ACL().Logout(t.Context())
		require.ErrorContains(t, err, http.MethodDelete)
	})
}
