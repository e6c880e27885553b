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

const maxMemory, memoryTimeout = 8 << 20, 10 * time.Second

// smallPools admits two requests.
func smallPools() *Pools {
	return New(Config{
		MaxInFlight: 2, MaxWaiting: 2, MaxConnections: 16,
		MaxMemory: maxMemory, MemoryTimeout: memoryTimeout,
	})
}

// open returns the ticket of a request from 10.0.0.host.
func open(ctx context.Context, p *Pools, host string) *Ticket {
	r := httptest.NewRequestWithContext(ctx, http.MethodGet, "/", nil)
	r.RemoteAddr = "10.0.0." + host + ":1"
	return p.NewTicket(httptest.NewRecorder(), r, false)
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
	p := New(Config{MaxMemory: 1 << 40})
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

func TestOneClientLeavesJobsToAnotherAddressAndAnotherName(t *testing.T) {
	p := smallPools()
	begin := func(name, host string) error {
		ticket := open(t.Context(), p, host)
		ticket.SetName(name)
		_, err := ticket.BeginJob(BackupJob)
		return err
	}
	for range 4 {
		require.NoError(t, begin("", "1"))
	}
	require.ErrorContains(t, begin("", "1"), "too many backups")
	require.NoError(t, begin("", "2"))
	require.ErrorContains(t, begin("", "3"), "too many backups")
	require.NoError(t, begin("operator", "1"))
}
