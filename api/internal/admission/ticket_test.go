package admission

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/service/apierror"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

const maxMemory, memoryTimeout, stallTimeout = 1 << 20, 10 * time.Second, 5 * time.Second

// smallPools admits two requests and two waits, and one of each for a client.
func smallPools() *Pools {
	return New(Config{
		MaxInFlight: 2, MaxWaiting: 2, ClientShare: 50,
		MaxMemory: maxMemory, MemoryTimeout: memoryTimeout, StallTimeout: stallTimeout,
	})
}

// open returns the ticket of an HTTP/2 request from 10.0.0.host.
func open(ctx context.Context, p *Pools, host string) *Ticket {
	r := httptest.NewRequestWithContext(ConnContext(ctx, new(conn)), http.MethodGet, "/", nil)
	r.RemoteAddr = "10.0.0." + host + ":1"
	r.ProtoMajor = 2
	ticket := p.NewTicket()
	ticket.Open(httptest.NewRecorder(), r, false)
	return ticket
}

func TestAdmitAndBeginWait(t *testing.T) {
	type client struct{ host, token string }
	for name, tt := range map[string]struct {
		clients     []client
		admit, wait error // of the last client
	}{
		"two clients":   {[]client{{"1", "a"}, {"2", "b"}}, nil, nil},
		"no tokens":     {[]client{{"1", ""}, {"2", ""}}, nil, nil},
		"one address":   {[]client{{"1", "a"}, {"1", "b"}}, errClientRequests, errClientWaits},
		"one token":     {[]client{{"1", "a"}, {"2", "a"}}, errClientRequests, errClientWaits},
		"three clients": {[]client{{"1", "a"}, {"2", "b"}, {"3", "c"}}, errTooManyRequests, errTooManyWaiting},
	} {
		t.Run(name, func(t *testing.T) {
			p := smallPools()
			var tickets []*Ticket
			var admit, wait error
			for _, c := range tt.clients {
				working, waiting := open(t.Context(), p, c.host), open(t.Context(), p, c.host)
				admit = working.Admit(c.token)
				_, wait = waiting.BeginWait(c.token)
				tickets = append(tickets, working, waiting)
			}
			require.ErrorIs(t, admit, tt.admit)
			require.ErrorIs(t, wait, tt.wait)
			for _, ticket := range tickets {
				ticket.Finish()
			}
			require.Zero(t, p.InFlight())
			require.Zero(t, p.Waiting())
			require.Empty(t, p.requests.clients.by)
		})
	}
}

func TestAWaitingRequestIsNotInProgress(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p := smallPools()
		ticket := open(t.Context(), p, "1")
		require.NoError(t, ticket.Admit("a"))
		for range 2 { // a blocking read may wait several times, and counts once
			require.NoError(t, ticket.TakeTurn())
			end, err := ticket.BeginWait("a")
			require.NoError(t, err)
			require.Zero(t, p.InFlight())
			require.Empty(t, p.turns)
			time.Sleep(time.Minute)
			end()
		}
		require.EqualValues(t, 1, p.Waiting())
		require.Equal(t, 2*time.Minute, ticket.Waited())
	})
}

func TestTurns(t *testing.T) {
	p := smallPools()
	var last *Ticket
	for range cap(p.turns) {
		last = open(t.Context(), p, "1")
		require.NoError(t, last.TakeTurn())
	}
	gone, cancel := context.WithCancel(t.Context())
	cancel()
	late := open(gone, p, "1")
	require.ErrorIs(t, late.TakeTurn(), apierror.ErrClientGone)
	late.exempt = true
	require.NoError(t, late.TakeTurn())

	require.NoError(t, last.WithoutTurn(func() error {
		require.Len(t, p.turns, cap(p.turns)-1)
		return nil
	}))
	require.Len(t, p.turns, cap(p.turns))
}

func TestAJobReplacesOneWithASilentClient(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p := smallPools()
		first, second := open(t.Context(), p, "1"), open(t.Context(), p, "2")
		endFirst, err := first.BeginJob(RestoreJob)
		require.NoError(t, err)
		first.Client().AwaitBody()

		time.Sleep(stallTimeout)
		_, err = second.BeginJob(RestoreJob)
		require.ErrorContains(t, err, "another restore")

		time.Sleep(time.Millisecond)
		_, err = second.BeginJob(RestoreJob)
		require.NoError(t, err)
		require.True(t, first.SlotLost())

		endFirst() // this must not free the slot of the second job
		_, err = first.BeginJob(RestoreJob)
		require.ErrorContains(t, err, "another restore")
	})
}
