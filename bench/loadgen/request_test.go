package loadgen

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// received is a request as the server has seen it.
type received struct{ line, authorization, protocol, from string }

// recorder starts a TLS server that always responds with this body, and returns a target for it.
func recorder(t *testing.T, body string) (*HTTPTarget, <-chan received) {
	t.Helper()
	requests := make(chan received, 8)
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		sent, _ := io.ReadAll(r.Body)
		line := strings.TrimSpace(fmt.Sprintf("%s %s %s", r.Method, r.RequestURI, sent))
		requests <- received{line, r.Header.Get("Authorization"), r.Proto, r.RemoteAddr}
		io.WriteString(w, body)
	}))
	server.EnableHTTP2 = true
	server.StartTLS()
	t.Cleanup(server.Close)
	trust := &tls.Config{RootCAs: x509.NewCertPool()}
	trust.RootCAs.AddCert(server.Certificate())
	target := &HTTPTarget{Addresses: []string{server.URL}, Prefix: "b/", Token: "secret", TLS: trust}
	t.Cleanup(func() { target.Close() })
	return target, requests
}

func TestEachAPIGetsItsRequestsOnEachConnection(t *testing.T) {
	t.Parallel()
	const key = `"key":"Yi8wMDAwMDAwMDA3"}` // b/0000000007
	for _, c := range []struct {
		api   API
		lines []string
	}{
		{NativeAPI, []string{
			"PUT /kv/b/0000000007 v",
			"GET /kv/b/0000000007?raw=true&consistency=stale",
			"GET /kv?values=true&prefix=b/0000000&consistency=stale",
			"DELETE /kv/b/0000000007",
		}},
		{ConsulAPI, []string{
			"PUT /v1/kv/b/0000000007 v",
			"GET /v1/kv/b/0000000007?raw=true&stale",
			"GET /v1/kv/b/0000000?recurse&stale",
			"DELETE /v1/kv/b/0000000007",
		}},
		{EtcdAPI, []string{
			`POST /v3/kv/put {"value":"dg==",` + key,
			`POST /v3/kv/range {"serializable":true,` + key,
			`POST /v3/kv/range {"range_end":"Yi8wMDAwMDAx","serializable":true,"key":"Yi8wMDAwMDAw"}`,
			`POST /v3/kv/deleterange {` + key,
		}},
	} {
		for connection, want := range map[Connection]struct {
			protocol string
			reused   bool
		}{KeepAlive: {"HTTP/1.1", true}, PerRequest: {"HTTP/1.1", false}, HTTP2: {"HTTP/2.0", true}} {
			target, requests := recorder(t, `{"header":{},"kvs":[`+strings.Repeat(" ", 20*ListSize)+`]}`)
			target.API, target.Connection, target.Stale = c.api, connection, true
			w := worker(t, target)
			ports := map[string]bool{}
			for i, kind := range []Kind{Put, Get, List, Delete} {
				require.NoError(t, w.Do(t.Context(), &Op{Kind: kind, Key: 7, Value: []byte("v")}), connection)
				got := <-requests
				require.Equal(t, received{c.lines[i], "Bearer secret", want.protocol, got.from}, got)
				ports[got.from] = true
			}
			require.Equal(t, want.reused, len(ports) == 1, connection)
		}
	}
}

func TestAResponseWithoutTheDataIsAFailure(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		api        API
		kind       Kind
		body, code string
	}{
		{EtcdAPI, Put, "", "malformed_answer"},
		{EtcdAPI, Get, `{"header":{"revision":"7"}}`, "key_not_found"},
		{EtcdAPI, List, `{"header":{},"kvs":[{"key":"Yg=="}]}`, "short_list"},
		{NativeAPI, List, `{"entries":[]}`, "short_list"},
	} {
		for _, connection := range []Connection{KeepAlive, HTTP2} {
			target, _ := recorder(t, c.body)
			target.API, target.Connection = c.api, connection
			require.Equal(t, c.code, codeOf(worker(t, target).Do(t.Context(), &Op{Kind: c.kind})), c.body)
		}
	}
}

func TestNewConnectionsStayWithTheirMember(t *testing.T) {
	t.Parallel()
	first, a := newStore(t)
	_, b := newStore(t)
	w := worker(t, &HTTPTarget{Addresses: []string{a.URL, b.URL}, Connection: PerRequest})
	for key := range uint64(3) {
		require.NoError(t, w.Do(t.Context(), &Op{Kind: Put, Key: key}))
		_, ok := first.value(fmt.Sprintf("%010d", key))
		require.True(t, ok)
	}
}
