package api_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/api/ui"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/service"
)

var otherSurfaces = []apitest.Surface{
	apitest.V1,
	func(s *service.Service) api.Surface { return ui.New(s).Surface() },
}

// setLargeValues writes the keys k/0 to k/n-1.
func setLargeValues(l *apitest.Local, n int) {
	for i := range n {
		op := &command.Op{Kind: command.Op_SET, Key: fmt.Appendf(nil, "k/%d", i), Value: []byte(strings.Repeat("v", keys.MaxValueLen))}
		l.Apply0(&command.Txn{Then: []*command.Op{op}}, command.Type_TYPE_TXN)
	}
}

// setLargeInstances registers n instances of the service s. Each has 48 KB of tags of its own,
// which /v1 repeats in each of its checks.
func setLargeInstances(t *testing.T, l *apitest.Local, n, checks int) {
	t.Helper()
	for i := range n {
		s := &record.Service{Name: "s", Id: fmt.Sprint(i), Node: record.SharedNode}
		for tag := range 24 {
			s.Tags = append(s.Tags, fmt.Sprintf("%d-%02000d", i, tag))
		}
		for check := range checks {
			s.Checks = append(s.Checks, &record.Check{Id: fmt.Sprint(i, "-", check), Kind: record.Check_PASSIVE, Status: record.Status_PASSING})
		}
		require.Equal(t, command.Result_OK, l.Apply0(s, command.Type_TYPE_SERVICE_SET).Code)
	}
}

// stuckWriter is a client that reads nothing until reads is closed.
type stuckWriter struct {
	header       http.Header
	status, size int
	reads        <-chan struct{}
}

func (w *stuckWriter) Header() http.Header    { return w.header }
func (w *stuckWriter) WriteHeader(status int) { w.status = status }

func (w *stuckWriter) Write(b []byte) (int, error) {
	<-w.reads
	w.size += len(b)
	return len(b), nil
}

// Clients that do not read take no more than the budget, and small responses pass them. When they
// read, all get their complete response.
func TestUnreadResponsesStayInTheBudget(t *testing.T) {
	testkit.Long(t)
	bubble.Serial(t, func(t *testing.T) {
		const budget = 2 << 20
		l := apitest.NewLocal(t)
		s := apitest.New(apitest.Config{HTTP: api.Config{MaxMemory: budget}, Surfaces: otherSurfaces}, l, nil)
		setLargeValues(l, 2)
		setLargeInstances(t, l, 16, 2)
		for _, c := range [][3]string{
			{"GET", "/kv?prefix=k/&values=true"},
			{"GET", "/kv/k/0?index=1"},
			{"POST", "/txn", `{"then":[{"op":"get","key":"k/0"}]}`},
			{"GET", "/v1/kv/k/?recurse"},
			{"GET", "/v1/kv/k/0"},
			{"PUT", "/v1/txn", `[{"KV":{"Verb":"get-tree","Key":"k/"}}]`},
			{"GET", "/v1/agent/health/service/name/s"},
			{"GET", "/v1/catalog/services?pretty"},
		} {
			reads, before := make(chan struct{}), apitest.LiveBytes()
			var clients [16]stuckWriter
			var wg sync.WaitGroup
			for i := range clients {
				clients[i] = stuckWriter{header: http.Header{}, reads: reads}
				wg.Go(func() { s.ServeHTTP(&clients[i], httptest.NewRequest(c[0], c[1], strings.NewReader(c[2]))) })
			}
			synctest.Wait()
			if used := apitest.LiveBytes() - before; used > 3*budget {
				t.Errorf("%s: the unread responses take %d KiB", c[1], used>>10)
			}
			small := httptest.NewRecorder()
			s.ServeHTTP(small, httptest.NewRequest(http.MethodGet, "/v1/kv/?keys", nil))
			close(reads)
			wg.Wait()
			require.Equal(t, 200, small.Code, c[1])
			for _, w := range clients {
				require.Equal(t, 200, w.status, c[1])
				require.InDelta(t, clients[0].size, w.size, 10, c[1]) // an index may have more digits
				require.Greater(t, w.size, keys.MaxValueLen, c[1])
			}
		}
	})
}

// A blocking read that has to wait for memory after its time is up does not block again.
func TestARepeatedReadWaitsOnce(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l := apitest.NewLocal(t)
		cfg := apitest.Config{HTTP: api.Config{MaxMemory: 600 << 10}, Service: service.Config{ReadTimeout: time.Hour}, Surfaces: otherSurfaces}
		s := apitest.New(cfg, l, nil)
		setLargeValues(l, 1)
		for _, path := range []string{"/kv/k/0", "/v1/kv/k/0"} {
			reads := make(chan struct{})
			time.AfterFunc(20*time.Second, func() { close(reads) })
			go s.ServeHTTP(&stuckWriter{header: http.Header{}, reads: reads}, httptest.NewRequest(http.MethodGet, path, nil))
			begin, w := time.Now(), httptest.NewRecorder()
			s.ServeHTTP(w, httptest.NewRequest(http.MethodGet, fmt.Sprintf("%s?wait=10s&index=%d", path, l.Published()), nil))
			require.Equal(t, 200, w.Code, path)
			require.InDelta(t, 20, time.Since(begin).Seconds(), 1, path)
		}
	})
}

// unread sends a request, and returns when the node waits for the client to read.
func unread(t *testing.T, c *http.Client, url, secret string) io.Reader {
	t.Helper()
	req, err := http.NewRequest(http.MethodGet, url, nil)
	require.NoError(t, err)
	req.Header.Set("Authorization", "Bearer "+secret)
	resp, err := c.Do(req)
	require.NoError(t, err)
	t.Cleanup(func() { _ = resp.Body.Close() })
	require.Equal(t, 200, resp.StatusCode, url)
	synctest.Wait()
	return resp.Body
}

func TestResponsesEndWithTheirToken(t *testing.T) {
	const rules = `{"keys":{"":"read"},"services":{"":"read"}}`
	targets := []string{"/kv/k/0?raw", "/kv?values=true", "/v1/kv/k/?recurse", "/v1/health/service/s?index=1", "/services/s", "/export"}
	bubble.Test(t, func(t *testing.T) {
		l := apitest.NewLocal(t)
		s := secureNode(t, apitest.Config{Service: service.Config{ACL: true}, Surfaces: otherSurfaces}, l)
		s.http2.Transport.(*http.Transport).HTTP2 = &http.HTTP2Config{MaxReceiveBufferPerStream: 64 << 10}
		setLargeValues(l, 1)
		setLargeInstances(t, l, 10, 0)
		for how, c := range map[string]struct {
			client *http.Client
			revoke func(id string)
		}{
			"deleted":    {s.http, func(id string) { l.ChangeACL(t, &command.Acl{Step: command.Acl_DELETE_TOKEN, Id: id}) }},
			"expired":    {s.http2, func(string) { l.Sleep(2 * time.Hour) }},
			"restricted": {s.http2, func(id string) { l.SetPolicy(t, id, `{"keys":{"":"read","x":"deny"},"services":{"":"read"}}`) }},
		} {
			secret, id := l.Token(t, rules, time.Hour)
			other, _ := l.Token(t, rules, 0)
			bodies := map[string]io.Reader{}
			for _, target := range targets {
				bodies[target] = unread(t, c.client, "https://"+s.addr+target, secret)
			}
			remains := unread(t, c.client, "https://"+s.addr+targets[0], other)
			c.revoke(id)
			time.Sleep(time.Second)
			for target, body := range bodies {
				if n, err := io.Copy(io.Discard, body); err == nil {
					t.Errorf("%s: %s has ended after %d bytes as if it was complete", how, target, n)
				}
			}
			_, err := io.Copy(io.Discard, remains)
			require.NoError(t, err, how)
		}
	})
}

// A slow client loses a large state of the past when another read needs its place.
func TestSlowClientsReleaseOldStates(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l := apitest.NewLocal(t)
		s := secureNode(t, apitest.Config{Service: service.Config{ReadTimeout: 5 * time.Second}}, l)
		s.http2.Transport.(*http.Transport).HTTP2 = &http.HTTP2Config{MaxReceiveBufferPerStream: 64 << 10}
		setLargeInstances(t, l, 6, 0)
		past := fmt.Sprint("/services/s?at=", l.Published())
		setLargeInstances(t, l, 8, 0)
		slow := unread(t, s.http2, "https://"+s.addr+past, "")
		s.want(s.http, http.MethodGet, past, "")
		_, err := io.Copy(io.Discard, slow)
		require.Error(t, err)
	})
}

// The alert for 5xx is about the node, so a client's mistake must not count for it.
func TestAMistakeWithStatus500CountsAs400(t *testing.T) {
	t.Parallel()
	s := greedy(t, apitest.Config{Surfaces: otherSurfaces})
	require.Equal(t, 500, s.Get("/v1/status/leader?dc=other").Status)
	testkit.Until(t, "the count", func() bool {
		return strings.Contains(string(s.Get("/metrics").Body), `route="/v1/status/leader",status="400"`)
	})
}
