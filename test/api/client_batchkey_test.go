package api_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/service"
)

// script serves the batches with one handler after the other, and all further ones with the last.
func (b *batching) script(handlers ...http.HandlerFunc) {
	b.bulk = func(w http.ResponseWriter, r *http.Request) {
		handlers[min(int(b.bulks.Load()), len(handlers))-1](w, r)
	}
}

func (b *batching) loseResponse(w http.ResponseWriter, r *http.Request) {
	b.member.ServeHTTP(httptest.NewRecorder(), r)
	hangUp(w, r)
}

func (b *batching) adds(ctx context.Context, key string, want error) func() {
	return func() {
		_, err := b.Add(ctx, key, 1)
		assert.ErrorIs(b.t, err, want, key)
		assert.NotErrorIs(b.t, err, client.ErrNotApplied, key)
	}
}

func TestABatchWithOneKeyIsRepeatedUnchanged(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := newBatching(t, client.Config{AutoIdempotency: true}, service.Config{})
		cancelled, cancel := context.WithCancel(t.Context())
		b.script(b.loseResponse, func(w http.ResponseWriter, r *http.Request) {
			cancel()
			says(503, `{"code":"no_leader"}`)(w, r)
		}, b.member.ServeHTTP)
		b.together(b.adds(t.Context(), "n", nil), b.adds(t.Context(), "n", nil),
			b.adds(cancelled, "m", client.ErrOutcomeUnknown),
			b.puts("a", "1", nil, client.CAS(0)), b.puts("b", "1", nil),
			b.puts("c", "1", client.ErrCASConflict, client.CAS(99)))
		b.wantRequests(3, 0)
		b.gets("n", "2", nil)()
		b.gets("m", "1", nil)()
		first, _ := b.Get(t.Context(), "a")
		second, _ := b.Get(t.Context(), "b")
		require.Equal(t, first.ModifyIndex, second.ModifyIndex)
	})
}

func TestARefusalOfABatchCountsOnlyInItsFirstAttempt(t *testing.T) {
	t.Parallel()
	for name, refuse := range map[string]http.HandlerFunc{
		"full disk":             says(503, `{"code":"disk_full"}`),
		"deleted token":         says(401, `{"code":"unauthenticated"}`),
		"proxy without a route": says(404, "<html>"),
	} {
		bubble.Run(t, name, func(t *testing.T) {
			b := newBatching(t, client.Config{AutoIdempotency: true}, service.Config{})
			b.script(refuse)
			b.together(b.adds(t.Context(), "a", nil), b.adds(t.Context(), "b", nil))
			b.wantRequests(1, 2)
			b.script(b.loseResponse, refuse)
			b.together(b.adds(t.Context(), "a", client.ErrOutcomeUnknown),
				b.adds(t.Context(), "b", client.ErrOutcomeUnknown))
			b.gets("a", "2", nil)()
		})
	}
}

func TestARefusedCallStaysInABatchThatIsRepeated(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := newBatching(t, client.Config{AutoIdempotency: true}, service.Config{})
		var proposals atomic.Int32
		node := &apitest.Node{
			Node: b.member.Node,
			ApplyFunc: func(ctx context.Context, p raftstore.Proposal) (*command.Result, error) {
				switch proposals.Add(1) {
				case 2: // the first entry binds the key to the batch
					return nil, raftstore.ErrOverloaded
				case 3:
					_, _ = b.member.Node.Apply(ctx, p)
					return nil, raftstore.ErrOutcomeUnknown
				}
				return b.member.Node.Apply(ctx, p)
			},
		}
		b.script(apitest.New(apitest.Config{}, node, apitest.SomeCluster()).ServeHTTP)
		add := b.adds(t.Context(), "n", nil)
		b.together(add, add, add)
		b.wantRequests(2, 0)
		b.gets("n", "3", nil)()
	})
}

func TestCallsThatWentAloneKeepTheirKeysInABatch(t *testing.T) {
	t.Parallel()
	for name, respond := range map[string]http.HandlerFunc{
		"lost response": hangUp,
		"a proxy repeats the write at another node": says(503, `{"code":"no_leader"}`),
	} {
		bubble.Run(t, name, func(t *testing.T) {
			b := newBatching(t, client.Config{AutoIdempotency: true}, service.Config{})
			lose := make(chan struct{})
			lossy := bubble.NewServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				<-lose
				b.member.ServeHTTP(httptest.NewRecorder(), r)
				respond(w, r)
			}))
			slow := bubble.NewServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				time.Sleep(time.Millisecond) // so the third retry finds no free slot
				if r.URL.Path == "/bulk" {
					b.bulks.Add(1)
				}
				b.member.ServeHTTP(w, r)
			}))
			b.Client = newClient(t, client.Config{AutoIdempotency: true, Addresses: []string{lossy.URL, slow.URL}})
			for range 3 {
				go b.adds(t.Context(), "n", nil)()
				time.Sleep(60 * time.Millisecond) // its slot is free again
			}
			close(lose)
			synctest.Sleep(time.Second)
			require.EqualValues(t, 1, b.bulks.Load())
			b.gets("n", "3", nil)()
		})
	}
}
