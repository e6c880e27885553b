package admission

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/service/apierror"
)

const maxMemory, memoryTimeout, stallTimeout = 1 << 20, 10 * time.Second, 5 * time.Second

// smallPools admits two requests and two waits.
func smallPools() *Pools {
	return New(Config{
		MaxInFlight: 2, MaxWaiting: 2,
		MaxMemory: maxMemory, MemoryTimeout: memoryTimeout, StallTimeout: stallTimeout,
	})
}

// open returns the ticket of an HTTP/2 request from 10.0.0.host.
func open(ctx context.Context, p *Pools, host string) *Ticket {
	return openWith(ctx, p, host, http.MethodGet)
}

func openWith(ctx context.Context, p *Pools, host, method string) *Ticket {
	r := httptest.NewRequestWithContext(ConnContext(ctx, new(conn)), method, "/", nil)
	r.RemoteAddr = "10.0.0." + host + ":1"
	r.ProtoMajor = 2
	ticket, _ := p.NewTicket(httptest.NewRecorder(), r, false)
	return ticket
}

func TestAWaitingRequestIsNotInProgress(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p := smallPools()
		ticket := open(t.Context(), p, "1")
		require.NoError(t, ticket.Admit())
		for range 2 { // a blocking read may wait several times, and counts once
			require.NoError(t, ticket.AcquireWorker())
			end, err := ticket.BeginWait()
			require.NoError(t, err)
			require.Zero(t, p.InFlight())
			require.Zero(t, p.workers.Used())
			time.Sleep(time.Minute)
			end()
		}
		require.EqualValues(t, 1, p.Waiting())
		require.Equal(t, 2*time.Minute, ticket.Waited())
	})
}

func TestWorkerSlots(t *testing.T) {
	p := smallPools()
	var last *Ticket
	for range workers() {
		last = open(t.Context(), p, "1")
		require.NoError(t, last.AcquireWorker())
	}
	gone, cancel := context.WithCancel(t.Context())
	cancel()
	late := open(gone, p, "1")
	require.ErrorIs(t, late.AcquireWorker(), apierror.ErrClientGone)
	late.exempt = true
	require.NoError(t, late.AcquireWorker())

	require.NoError(t, last.WithoutWorker(func() error {
		require.EqualValues(t, workers()-1, p.workers.Used())
		return nil
	}))
	require.EqualValues(t, workers(), p.workers.Used())
}

func TestAJobReplacesOneWithAStalledClient(t *testing.T) {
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
