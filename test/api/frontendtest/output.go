package frontendtest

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
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/service"
)

// setLargeValues writes the keys k/0 to k/n-1.
func setLargeValues(l *apitest.Local, n int) {
	for i := range n {
		op := &command.Op{
			Kind:  command.Op_SET,
			Key:   fmt.Appendf(nil, "k/%d", i),
			Value: []byte(strings.Repeat("v", keys.MaxValueLen)),
		}
		l.Apply0(&command.Txn{Then: []*command.Op{op}}, command.Type_TYPE_TXN)
	}
}

// SetLargeInstances registers n instances of the service s. Each has 48 KB of tags of its own,
// which /v1 repeats in each of its checks.
func SetLargeInstances(t *testing.T, l *apitest.Local, n, checks int) {
	t.Helper()
	for i := range n {
		s := &record.Service{Name: "s", Id: fmt.Sprint(i), Node: record.SharedNode}
		for tag := range 24 {
			s.Tags = append(s.Tags, fmt.Sprintf("%d-%02000d", i, tag))
		}
		for check := range checks {
			s.Checks = append(s.Checks, &record.Check{
				Id:     fmt.Sprint(i, "-", check),
				Kind:   record.Check_PASSIVE,
				Status: record.Status_PASSING,
			})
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

func (w *stuckWriter) Header() http.Header { return w.header }

func (w *stuckWriter) WriteHeader(status int) { w.status = status }

func (w *stuckWriter) Write(b []byte) (int, error) {
	<-w.reads
	w.size += len(b)
	return len(b), nil
}

// Unread sends a request, and returns when the node waits for the client to read.
func Unread(t *testing.T, c *http.Client, url, secret string) io.Reader {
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

// UnreadResponsesStayInTheBudget checks that clients that do not read take no more than the budget,
// and that a GET of smallTarget from another address passes them.
// When they read, all get their complete response. The
// node has the large keys k/0 and k/1, and the large service s. It runs in a serial bubble.
func UnreadResponsesStayInTheBudget(t *testing.T, smallTarget string, large []Request, frontends ...apitest.Frontend) {
	t.Helper()
	bubble.Serial(t, func(t *testing.T) {
		const budget = 2 << 20
		l := apitest.NewLocal(t)
		s := apitest.New(apitest.Config{HTTP: api.Config{MaxMemory: budget}, Frontends: frontends}, l, nil)
		setLargeValues(l, 2)
		SetLargeInstances(t, l, 16, 2)
		for _, c := range large {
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
			other := httptest.NewRequest(http.MethodGet, smallTarget, nil)
			other.RemoteAddr = "10.0.0.1:1"
			s.ServeHTTP(small, other)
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

// ResponsesEndWithTheirToken checks that an unread response is cut off when its token is deleted,
// expires or loses a right. Each target reads the large key k/0 or the large service s. It runs in
// a bubble.
func ResponsesEndWithTheirToken(t *testing.T, targets []string, frontends ...apitest.Frontend) {
	t.Helper()
	const rules = `{"keys":{"":"read"},"services":{"":"read"}}`
	bubble.Test(t, func(t *testing.T) {
		l := apitest.NewLocal(t)
		s := StartTLS(t, apitest.Config{Service: service.Config{ACL: true}, Frontends: frontends}, l)
		s.HTTP2.Transport.(*http.Transport).HTTP2 = &http.HTTP2Config{MaxReceiveBufferPerStream: 64 << 10}
		setLargeValues(l, 1)
		SetLargeInstances(t, l, 10, 0)
		for how, c := range map[string]struct {
			client *http.Client
			revoke func(id string)
		}{
			"deleted": {
				s.HTTP1, func(id string) { l.ChangeACL(t, &command.Acl{Step: command.Acl_DELETE_TOKEN, Id: id}) },
			},
			"expired": {s.HTTP2, func(string) { l.Sleep(2 * time.Hour) }},
			"restricted": {
				s.HTTP2,
				func(id string) { l.SetPolicy(t, id, `{"keys":{"":"read","x":"deny"},"services":{"":"read"}}`) },
			},
		} {
			secret, id := l.Token(t, rules, time.Hour)
			other, _ := l.Token(t, rules, 0)
			bodies := map[string]io.Reader{}
			for _, target := range targets {
				bodies[target] = Unread(t, c.client, "https://"+s.Addr+target, secret)
			}
			remains := Unread(t, c.client, "https://"+s.Addr+targets[0], other)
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
