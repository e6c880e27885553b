package hostagent_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

// open sends a request to the agent, and returns the response with its unread body.
func (h *host) open(ctx context.Context, method, target, secret string) (*http.Response, error) {
	r := h.Request(method, target, nil).WithContext(ctx)
	r.Header.Set("X-Konsul-Token", secret)
	return h.HTTP.Client().Do(r)
}

// begin starts a request. The channel gets its status; 0 = it has no response.
func (h *host) begin(method, target, secret string) <-chan int {
	status := make(chan int, 1)
	go func() {
		defer close(status)
		resp, err := h.open(h.f.t.Context(), method, target, secret)
		if err == nil {
			_, _ = io.Copy(io.Discard, resp.Body)
			_ = resp.Body.Close()
			status <- resp.StatusCode
		}
	}()
	bubble.Tick()
	return status
}

func TestProgramsCannotUseUpTheRateOfTheirAgent(t *testing.T) {
	for name, tokens := range map[string]bool{"without tokens": false, "with the token of the agent": true} {
		t.Run(name, func(t *testing.T) {
			run(t, options{acl: tokens, rate: 2}, func(t *testing.T, f *fleet) {
				h := f.newHost("a")
				if tokens {
					h.settings.Tokens.Agent, h.settings.Tokens.Default = f.admin, f.admin
				}
				h.start().register("web")
				time.Sleep(2 * time.Second)
				h.traffic()
				for i := range 50 {
					h.Get("/v1/status/leader")
					h.Put("/hosts/other", "")
					if i == 25 {
						h.put("check/warn/service:web", "")
					}
					time.Sleep(100 * time.Millisecond)
				}
				refused := map[string]bool{}
				for _, e := range h.traffic() {
					refused[e.request] = refused[e.request] || strings.Contains(e.response, "overloaded")
				}
				assert.Equal(t, map[string]bool{
					"PUT /hosts/other":      true,
					"PUT /hosts/a":          false,
					"POST /hosts/a/changes": false,
				}, refused)
			})
		})
	}
}

func TestServicesTakeTurnsOnTheirWayToTheRegistry(t *testing.T) {
	run(t, options{rate: 10}, func(t *testing.T, f *fleet) {
		h := f.startHost("a")
		h.register("db")
		require.NoError(t, h.define(services(200)).reload()) // they take 20 s
		begin := time.Now()
		h.put("check/fail/service:db", "")
		assert.Empty(t, f.passing("db"))
		h.register("cache")
		assert.Equal(t, "a/cache", f.passing("cache"))
		assert.Less(t, time.Since(begin), 2*time.Second)
	})
}

func TestInstancesFromElsewhereHideNoDeregistration(t *testing.T) {
	run(t, options{rate: 10}, func(t *testing.T, f *fleet) {
		h := f.startHost("a")
		h.register("web")
		f.place("first", 2100)
		time.Sleep(4 * time.Second)
		h.put("service/deregister/web", "")
		assert.Empty(t, f.registered("web"))
	})
}

func TestForwardedWaitsCountForTheirVerifiedToken(t *testing.T) {
	run(t, options{acl: true}, func(t *testing.T, f *fleet) {
		h := f.newHost("a")
		h.settings.Tokens.Agent = f.admin
		h.cfg.API.MaxWaiting = 2
		h.start()
		greedy, _ := f.token(webRules, 0)
		modest, _ := f.token(webRules, 0)
		target := "/v1/health/service/web?wait=2s&index=" +
			f.do("GET", "/v1/health/service/web", "").Header.Get("X-Consul-Index")
		displaced := h.begin("GET", target, greedy)
		kept := h.begin("GET", target, greedy)
		refused := h.begin("GET", target, greedy)
		served := h.begin("GET", target, modest)
		assert.Equal(t, 429, <-refused)
		assert.Equal(t, 429, <-displaced)
		assert.Equal(t, 200, <-served)
		assert.Equal(t, 200, <-kept)
	})
}

func TestWaitsEndWithTheirToken(t *testing.T) {
	run(t, options{acl: true}, func(t *testing.T, f *fleet) {
		h := f.startHost("a")
		deleted, id := f.token(webRules, 0)
		f.changeACL(&command.Acl{Step: command.Acl_SET_POLICY, Id: "p", Rules: webRules})
		reduced, _ := f.tokenWith("p", 0)
		h.register("web", as(f.admin)...)
		local := "/v1/agent/service/web?wait=10s&hash=" +
			h.Get("/v1/agent/service/web", as(f.admin)...).String("ContentHash")
		forwarded := "/v1/health/service/web?wait=10s&index=" +
			f.do("GET", "/v1/health/service/web", "").Header.Get("X-Consul-Index")
		ending := []<-chan int{h.begin("GET", local, deleted), h.begin("GET", forwarded, deleted)}
		hidden := h.begin("GET", local, reduced)
		stays := h.begin("GET", local, f.admin)

		f.do("DELETE", "/acl/tokens/"+id, "").Want(200)
		f.changeACL(&command.Acl{Step: command.Acl_SET_POLICY, Id: "p", Rules: `{"services":{"db":"read"}}`})
		time.Sleep(time.Second)
		for _, status := range ending {
			require.Len(t, status, 1)
			assert.Equal(t, 403, <-status)
		}
		h.put("service/register", definition("web", 81), as(f.admin)...)
		assert.Equal(t, 404, <-hidden)
		assert.Equal(t, 200, <-stays)
	})
}

func TestAFloodOfLookupsDoesNotKeepADeletedToken(t *testing.T) {
	run(t, options{acl: true, rate: 5}, func(t *testing.T, f *fleet) {
		h := f.startHost("a")
		deleted, id := f.token(webRules, 0)
		h.register("web", as(deleted)...)
		hash := h.Get("/v1/agent/service/web", as(deleted)...).String("ContentHash")
		status := h.begin("GET", "/v1/agent/service/web?wait=10s&hash="+hash, deleted)
		for i := range 150 {
			h.begin("GET", "/v1/agent/services", fmt.Sprint("invented-", i))
			if i == 50 {
				f.do("DELETE", "/acl/tokens/"+id, "").Want(200)
			}
			time.Sleep(13 * time.Millisecond)
		}
		require.Len(t, status, 1)
		assert.Equal(t, 403, <-status)
	})
}

func TestLongResponsesEndWithTheirToken(t *testing.T) {
	run(t, options{acl: true}, func(t *testing.T, f *fleet) {
		h := f.startHost("a")
		secret, id := f.token(webRules, 0)
		tags := strings.Repeat(strings.Repeat("x", 2000)+`","`, 30)
		for i := range 10 {
			h.put("service/register", fmt.Sprintf(`{"Name":"web","ID":"%d","Tags":["%sx"]}`, i, tags), as(secret)...)
		}
		bodies := map[string]io.ReadCloser{}
		// The network of the test buffers the server's whole response to the second request.
		for _, target := range []string{"/v1/agent/services", "/services/web"} {
			resp, err := h.open(t.Context(), "GET", target, secret) //nolint:bodyclose // closed below
			require.NoError(t, err)
			require.Equal(t, 200, resp.StatusCode)
			bodies[target] = resp.Body
		}
		f.do("DELETE", "/acl/tokens/"+id, "").Want(200)
		time.Sleep(time.Second)
		for target, body := range bodies {
			_, err := io.Copy(io.Discard, body)
			assert.Error(t, err, target)
			_ = body.Close()
		}
	})
}
