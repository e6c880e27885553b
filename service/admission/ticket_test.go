package admission

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/fair"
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
			end, err := ticket.BeginWait(func(error) {})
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

// A watch whose client does not read outlasts its slot. Such watches must not fill the connections.
func TestADisplacedRequestNoLongerProtectsItsConnection(t *testing.T) {
	p := smallPools()
	connect := func() *closeRecorder {
		c := new(closeRecorder)
		p.connections.Add(c, fair.Client("", "10.0.0.1:1"), 1)
		return c
	}
	wait := func(host string) *closeRecorder {
		c, ticket := connect(), open(t.Context(), p, host)
		ticket.conn = &conn{Conn: c, pools: p}
		_, err := ticket.BeginWait(func(error) {})
		require.NoError(t, err)
		return c
	}
	displaced, kept, newcomer := wait("1"), wait("1"), wait("2")
	for range 2 * p.cfg.MaxConnections {
		connect()
	}
	require.True(t, displaced.closed)
	require.False(t, kept.closed)
	require.False(t, newcomer.closed)
}

type closeRecorder struct {
	net.Conn
	closed bool
}

func (c *closeRecorder) Close() error {
	c.closed = true
	return nil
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
