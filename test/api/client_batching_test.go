package api_test

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/service"
)

// batching is a client of a real API and engine, behind a proxy that never responds to a request
// for the key "hang".
type batching struct {
	*client.Client
	t              *testing.T
	member         *apitest.Member
	bulks, singles atomic.Int32
	// bulk serves POST /bulk.
	bulk http.HandlerFunc
}

func newBatching(t *testing.T, cfg client.Config, svc service.Config) *batching {
	t.Helper()
	b := &batching{t: t, member: apitest.StartMember(t, svc)}
	b.bulk = b.member.ServeHTTP
	proxy := bubble.NewServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/kv/hang":
			<-r.Context().Done()
		case "/bulk":
			b.bulks.Add(1)
			b.bulk(w, r)
		default:
			b.singles.Add(1)
			b.member.ServeHTTP(w, r)
		}
	}))
	cfg.Addresses = []string{proxy.URL}
	b.Client = newClient(t, cfg)
	return b
}

func newClient(t *testing.T, cfg client.Config) *client.Client {
	t.Helper()
	cfg.HTTPClient = &http.Client{Transport: &http.Transport{DialContext: bubble.Network{}.DialContext}}
	c, err := client.New(cfg)
	require.NoError(t, err)
	t.Cleanup(c.CloseIdleConnections)
	return c
}

func says(status int, body string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(status)
		fmt.Fprint(w, body)
	}
}

func saysProtobuf(body string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/protobuf")
		fmt.Fprint(w, body)
	}
}

func hangUp(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }

// occupy keeps two calls of each kind in flight until release.
func (b *batching) occupy() (release func()) {
	ctx, cancel := context.WithCancel(b.t.Context())
	for range 2 {
		go b.Get(ctx, "hang")
		go b.Delete(ctx, "hang")
		go b.Delete(ctx, "hang", client.IdempotencyKey("hang"))
	}
	synctest.Wait()
	return cancel
}

// together runs calls while no slot is free, and counts their requests.
func (b *batching) together(calls ...func()) {
	b.bulks.Store(0)
	b.singles.Store(0)
	release := b.occupy()
	var running sync.WaitGroup
	for _, call := range calls {
		running.Go(call)
	}
	synctest.Wait()
	release()
	running.Wait()
	synctest.Wait()
}

func (b *batching) wantRequests(bulks, singles int32) {
	b.t.Helper()
	require.Equal(b.t, [2]int32{bulks, singles}, [2]int32{b.bulks.Load(), b.singles.Load()},
		"shared and single requests")
}

// puts returns a call that expects an error, or none.
func (b *batching) puts(key, value string, want error, options ...client.WriteOption) func() {
	return func() {
		var meta client.Meta
		res, err := b.Put(b.t.Context(), key, []byte(value), append(options, client.WithMeta(&meta))...)
		assert.ErrorIs(b.t, err, want, key)
		assert.Equal(b.t, res.ModifyIndex, meta.Index, key)
	}
}

func (b *batching) gets(key, value string, want error, options ...client.ReadOption) func() {
	return func() {
		entry, err := b.Get(b.t.Context(), key, options...)
		assert.ErrorIs(b.t, err, want, key)
		assert.Equal(b.t, value, string(entry.Value), key)
	}
}

// holdResponses lets the node serve each batch at once, and delays the response until resume.
func (b *batching) holdResponses() (resume func()) {
	resumed := make(chan struct{})
	b.bulk = func(w http.ResponseWriter, r *http.Request) {
		response := httptest.NewRecorder()
		b.member.ServeHTTP(response, r)
		<-resumed
		w.Header()["Content-Type"] = response.Header()["Content-Type"]
		says(response.Code, response.Body.String())(w, r)
	}
	return func() { close(resumed) }
}

func TestBatchedCallsKeepTheirOwnResults(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := newBatching(t, client.Config{}, service.Config{})
		begin := time.Now()
		b.puts("old", "1", nil)()
		b.wantRequests(0, 1)
		large := strings.Repeat("x", 33<<10)
		b.together(
			b.puts("a", "1", nil, client.Flags(7), client.TTL(time.Hour)),
			b.puts("medium", large[:16<<10], nil),
			b.puts("empty", "", nil),
			b.puts("\xff\"", "\x00\xfe", nil),
			b.puts("json", `{"é":"\n"}`, nil, client.CAS(0)),
			b.puts("conflict", "1", client.ErrCASConflict, client.CAS(9)),
			b.puts("large", large, nil),
			func() {
				sum, _ := b.Add(t.Context(), "n", -3)
				assert.EqualValues(t, -3, sum)
			},
			func() {
				existed, _ := b.Delete(t.Context(), "old")
				assert.True(t, existed)
			})
		b.wantRequests(1, 1)
		var batched client.Entry
		var batchedMeta, singleMeta client.Meta
		b.together(
			func() { batched, _ = b.Get(t.Context(), "a", client.WithMeta(&batchedMeta)) },
			b.gets("medium", large[:16<<10], nil),
			b.gets("empty", "", nil),
			b.gets("\xff\"", "\x00\xfe", nil),
			b.gets("json", `{"é":"\n"}`, nil),
			b.gets("old", "", client.ErrNotFound),
			b.gets("large", large, nil))
		b.wantRequests(1, 1)
		single, _ := b.Get(t.Context(), "a", client.WithMeta(&singleMeta))
		require.Equal(t, single, batched)
		require.Equal(t, singleMeta, batchedMeta)
		require.EqualValues(t, 7, batched.Flags)
		require.Positive(t, batched.ExpiresIn)
		require.Zero(t, time.Since(begin), "a call has waited for a timer")

		b.together(b.puts("a", "2", nil), b.puts("bad", "", client.ErrBadRequest, client.TTL(-time.Second)))
		b.together(b.gets("a", "2", nil, client.Wait(1, time.Second)), b.gets("a", "2", nil, client.Stale()))
		b.wantRequests(0, 2)
	})
}

func TestBatchedTransactionsKeepTheirOwnResults(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := newBatching(t, client.Config{}, service.Config{})
		b.puts("old", "1", nil)()
		set := func(key string) client.Op { return client.OpSet(key, []byte("\xff")) }
		exists := client.CompareExists("old", true)
		var then, otherwise, read client.TxnResult
		var refused error
		ctx := t.Context()
		b.together(
			func() { then, _ = b.Txn().If(exists).Then(set("a"), client.OpAdd("n", 2)).Commit(ctx) },
			func() {
				otherwise, _ = b.Txn().If(exists, client.CompareExists("none", true)).Else(set("b")).Commit(ctx)
			},
			func() { _, refused = b.Txn().Then(set("c"), set("e").WithCAS(9)).Commit(ctx) },
			func() { read, _ = b.Txn().Then(client.OpGet("old")).Commit(ctx) },
			func() { _, _ = b.Txn().Then(client.OpDeletePrefix("none/")).Commit(ctx) },
			b.puts("d", "1", nil))
		b.wantRequests(1, 2)
		require.True(t, then.Succeeded)
		require.EqualValues(t, 2, then.Results[1].Sum)
		require.Equal(t, 1, otherwise.FailedCompare)
		require.Equal(t, then.Index, otherwise.Index)
		require.True(t, read.Results[0].Found)
		var conflict *client.Error
		require.ErrorAs(t, refused, &conflict)
		require.ErrorIs(t, conflict, client.ErrCASConflict)
		require.Equal(t, 1, conflict.Op)
		b.gets("b", "\xff", nil)()
		b.gets("c", "", client.ErrNotFound)()
	})
}

func TestTokensShareNoRequest(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := newBatching(t, client.Config{}, service.Config{ACL: true})
		secret, _ := b.member.Node.Token(t, `{"keys":{"app/":"write"}}`, 0)
		anonymous := b.Client
		b.Client = b.WithToken(secret)
		b.together(b.puts("app/a", "1", nil), b.puts("other", "1", client.ErrForbidden), func() {
			_, err := anonymous.Put(t.Context(), "app/b", nil)
			assert.ErrorIs(t, err, client.ErrUnauthenticated)
		})
		b.wantRequests(1, 1)
	})
}

func TestABatchContinuesWithANewToken(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		file := filepath.Join(t.TempDir(), "token")
		require.NoError(t, os.WriteFile(file, []byte("deleted"), 0o600))
		b := newBatching(t, client.Config{TokenFile: file}, service.Config{ACL: true})
		secret, _ := b.member.Node.Token(t, `{"keys":{"":"write"}}`, 0)
		require.NoError(t, os.WriteFile(file, []byte(secret), 0o600))
		b.together(b.puts("a", "1", nil, client.CAS(0)), b.puts("b", "1", nil, client.CAS(0)))
		b.wantRequests(1, 4)
	})
}

func TestACancelledCallLeavesItsBatch(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := newBatching(t, client.Config{}, service.Config{})
		resume := b.holdResponses()
		release := b.occupy()
		start := func(key string) (context.CancelFunc, <-chan error) {
			ctx, cancel := context.WithCancel(t.Context())
			result := make(chan error, 1)
			go func() { result <- apitest.ErrorOf(b.Put(ctx, key, []byte("1"))) }()
			synctest.Wait()
			return cancel, result
		}
		cancelSent, sent := start("sent")
		cancelQueued, queued := start("queued")
		_, kept := start("kept")
		cancelQueued()
		require.ErrorIs(t, <-queued, client.ErrNotApplied)
		release()
		synctest.Wait()
		cancelSent()
		err := <-sent
		require.ErrorIs(t, err, client.ErrOutcomeUnknown)
		require.ErrorIs(t, err, context.Canceled)
		resume()
		require.NoError(t, <-kept)
		b.gets("queued", "", client.ErrNotFound)()
	})
}

func TestAGetJoinsNoEarlierRead(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := newBatching(t, client.Config{}, service.Config{})
		resume := b.holdResponses()
		var running sync.WaitGroup
		for i := range 3 {
			b.member.Put("/kv/a", fmt.Sprint(i)).Want(200)
			release := b.occupy()
			running.Go(b.gets("a", fmt.Sprint(i), nil))
			synctest.Wait()
			release()
			synctest.Wait()
		}
		resume()
		running.Wait()
		b.wantRequests(3, 0)
	})
}

func TestHangingRequestsDelayOtherCallsBriefly(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := newBatching(t, client.Config{}, service.Config{})
		defer b.occupy()()
		begin := time.Now()
		b.puts("a", "1", nil)()
		require.Equal(t, 50*time.Millisecond, time.Since(begin))
	})
}

func TestBatchesAreBounded(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ calls, size int }{"calls": {300, 1}, "bytes": {40, 8 << 10}} {
		bubble.Run(t, name, func(t *testing.T) {
			b := newBatching(t, client.Config{}, service.Config{})
			var calls []func()
			for i := range c.calls {
				calls = append(calls, b.puts(fmt.Sprint(i), strings.Repeat("x", c.size), nil))
			}
			b.together(calls...)
			b.wantRequests(2, 0)
		})
	}
}

func TestAFailedBatchIsOneAttemptOfEachCall(t *testing.T) {
	t.Parallel()
	const result, complete = "\x0a\x07\x08\xc8\x01\x2a\x02{}", "\x78\x01" // the result is 200 {}
	for name, c := range map[string]struct {
		respond http.HandlerFunc
		want    error
	}{
		"no leader":              {says(503, `{"code":"no_leader"}`), nil},
		"proxy without a route":  {says(404, "<html>"), nil},
		"lost response":          {hangUp, client.ErrOutcomeUnknown},
		"proxy without protobuf": {says(415, "<html>"), nil},
		"missing result":         {saysProtobuf(result + complete), client.ErrOutcomeUnknown},
		"cut off":                {saysProtobuf(result + result), client.ErrOutcomeUnknown},
	} {
		bubble.Run(t, name, func(t *testing.T) {
			b := newBatching(t, client.Config{}, service.Config{})
			b.bulk = c.respond
			b.together(b.puts("a", "1", c.want), b.puts("b", "1", c.want),
				b.gets("c", "", client.ErrNotFound), b.gets("d", "", client.ErrNotFound))
		})
	}
}

func TestAnIdempotencyKeyHoldsAcrossRoutes(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := newBatching(t, client.Config{AutoIdempotency: true}, service.Config{})
		b.bulk = func(w http.ResponseWriter, r *http.Request) {
			b.member.ServeHTTP(httptest.NewRecorder(), r)
			hangUp(w, r)
		}
		b.together(b.puts("a", "", nil, client.CAS(0), client.IdempotencyKey("a")), func() {
			b.Add(t.Context(), "n", 1, client.IdempotencyKey("b"))
		})
		b.wantRequests(1, 2)
		b.together(func() {
			_, err := b.Txn().Then(client.OpAdd("n", 10)).Commit(t.Context(), client.IdempotencyKey("c"))
			assert.NoError(t, err)
		})
		b.wantRequests(1, 1)
		b.gets("n", "11", nil)()
	})
}

func TestDisableBatching(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := newBatching(t, client.Config{DisableBatching: true}, service.Config{})
		b.together(b.puts("a", "1", nil), b.puts("b", "1", nil))
		b.wantRequests(0, 2)
	})
}

func TestGetsGoAloneWhileValuesAreLarge(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := newBatching(t, client.Config{}, service.Config{})
		large := strings.Repeat("x", 33<<10)
		b.member.Put("/kv/large", large).Want(200)
		b.member.Put("/kv/small", "1").Want(200)
		getLarge := b.gets("large", large, nil)
		for _, other := range []func(){b.gets("small", "1", nil), b.gets("none", "", client.ErrNotFound)} {
			getLarge()
			b.together(getLarge, getLarge)
			b.wantRequests(0, 2)
			other()
			b.together(other, other)
			b.wantRequests(1, 0)
		}
	})
}

func TestWaitingCallsLeaveAStoppingNode(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		member := apitest.StartMember(t, service.Config{})
		var requests atomic.Int32
		stopping := bubble.NewServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			requests.Add(1)
			time.Sleep(time.Millisecond)
			w.Header().Set("Connection", "close")
			member.ServeHTTP(w, r)
		}))
		next := bubble.NewServer(t, member)
		c := newClient(t, client.Config{Addresses: []string{stopping.URL, next.URL}, RetryTimeout: -1})
		var running sync.WaitGroup
		for range 6 {
			running.Go(func() { assert.NoError(t, apitest.ErrorOf(c.Add(t.Context(), "n", 1))) })
		}
		running.Wait()
		require.EqualValues(t, 2, requests.Load())
		require.Equal(t, "6", string(member.Get("/kv/n?raw=true").Body))
	})
}
