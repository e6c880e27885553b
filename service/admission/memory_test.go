package admission

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit/bubble"
)

// exhaust takes memory for a use from an address until it is refused, and returns the amount.
func exhaust(t *testing.T, p *Pools, host string, use Use) (taken int) {
	t.Helper()
	const size = 16 << 10
	for open(t.Context(), p, host).Take(use, size) == nil {
		taken += size
	}
	return taken
}

func TestEachUseLeavesAReserve(t *testing.T) {
	for use, capacity := range map[Use]int{
		Retained: maxMemory / 2, Body: maxMemory, Decoded: maxMemory / 2, Planned: maxMemory,
		Response: maxMemory * 3 / 2,
	} {
		bubble.Serial(t, func(t *testing.T) {
			p := smallPools()
			require.InEpsilon(t, capacity*4/5, exhaust(t, p, "1", use), 0.01, "use %d", use)
			begin := time.Now()
			require.NoError(t, open(t.Context(), p, "2").Take(use, 512<<10), "use %d", use)
			require.Zero(t, time.Since(begin))
		})
	}
}

func TestARequestThatWaitsForMemoryBlocksNoOtherTenant(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p := smallPools()
		stalled := open(t.Context(), p, "1")
		require.NoError(t, stalled.Take(Response, maxMemory*4/5))
		waiter := open(t.Context(), p, "1")
		require.NoError(t, waiter.Admit())
		done := make(chan error, 1)
		go func() { done <- waiter.AcquireWorker() }()
		synctest.Wait()
		require.Empty(t, done)
		require.Zero(t, p.InFlight())
		require.Zero(t, p.workers.Used())

		stalled.Close()
		require.NoError(t, <-done)
		require.EqualValues(t, 1, p.InFlight())
		require.EqualValues(t, 1, p.workers.Used())
		waiter.ReleaseWorker()
		require.Zero(t, p.BufferBytes(), "a small response keeps no memory")
	})
}

// Other tenants have left too little for a response of unknown size. A request then waits for the
// earlier response of its own tenant, but not for theirs, nor behind a request that does.
func TestARequestWaitsOnlyForTheResponsesOfItsOwnTenant(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p := smallPools()
		earlier := open(t.Context(), p, "1")
		require.NoError(t, earlier.Take(Response, 16<<10))
		for _, host := range []string{"2", "3", "4"} {
			exhaust(t, p, host, Response)
		}
		start := func(wait func(*Ticket) error) chan error {
			done := make(chan error, 1)
			go func() { done <- wait(open(t.Context(), p, "1")) }()
			synctest.Wait()
			require.Empty(t, done)
			return done
		}
		first := start((*Ticket).AcquireWorker)
		large := start(func(ticket *Ticket) error { return ticket.Take(Planned, 1<<20) })
		last := start((*Ticket).AcquireWorker)

		begin := time.Now()
		earlier.Close()
		require.NoError(t, <-first)
		require.NoError(t, <-last)
		require.Zero(t, time.Since(begin))
		require.ErrorIs(t, <-large, errNoMemory)
	})
}

func TestManyGreedyTenantsBlockNoSmallResponseAndNoMetrics(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p := smallPools()
		for _, host := range []string{"1", "2", "3", "4", "5", "6"} {
			exhaust(t, p, host, Response)
		}
		small := open(t.Context(), p, "7")
		require.NoError(t, small.AcquireWorker())
		require.NoError(t, small.Take(Response, SmallSize))
		metrics := open(t.Context(), p, "1")
		metrics.exempt = true
		require.NoError(t, metrics.Take(Response, 256<<10))
	})
}
