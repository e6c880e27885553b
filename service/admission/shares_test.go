package admission

import (
	"context"
	"net/http"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit/bubble"
)

// withToken returns the ticket of a request that has a token, from the address of the first
// attacker.
func withToken(t *testing.T, p *Pools) *Ticket {
	t.Helper()
	ticket := open(t.Context(), p, "0")
	ticket.SetName("app")
	return ticket
}

// Attackers fill a pool from many addresses with requests that never end and are never stalled.
func TestAFullPoolServesASmallerTenant(t *testing.T) {
	memory := func(use Use) func(*Ticket) error {
		return func(ticket *Ticket) error { return ticket.Take(use, maxMemory/16) }
	}
	for name, tt := range map[string]struct {
		take  func(*Ticket) error
		slots int
		waits time.Duration
	}{
		"waits":     {func(ticket *Ticket) error { _, err := ticket.BeginWait(); return err }, 2, 0},
		"jobs":      {func(ticket *Ticket) error { _, err := ticket.BeginJob(TransferJob); return err }, 4, 0},
		"filters":   {memory(Retained), 8, 0},
		"responses": {memory(Response), 32, 0},
		"bodies":    {memory(Body), 16, holdGrace},
		"documents": {memory(Decoded), 8, holdGrace},
	} {
		bubble.Run(t, name, func(t *testing.T) {
			p := smallPools()
			var causes []error
			for i := range tt.slots {
				attacker := open(t.Context(), p, strconv.Itoa(i))
				attacker.OnRevoke(func(cause error) { causes = append(causes, cause) })
				require.NoError(t, tt.take(attacker))
			}

			begin := time.Now()
			require.NoError(t, tt.take(withToken(t, p)))
			require.Equal(t, tt.waits, time.Since(begin))

			refusal := tt.take(open(t.Context(), p, "200"))
			require.Error(t, refusal, "a new address does not enlarge the share of attackers")
			require.Equal(t, []error{refusal}, causes)
		})
	}
}

func TestASmallerTenantGetsTheNextWorkerSlot(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p := smallPools()
		first := open(t.Context(), p, "0")
		require.NoError(t, first.AcquireWorker())
		for i := range 2 * workers() {
			go func() { _ = open(t.Context(), p, strconv.Itoa(i)).AcquireWorker() }()
		}
		synctest.Wait()
		time.AfterFunc(time.Second, first.ReleaseWorker)
		require.NoError(t, withToken(t, p).AcquireWorker())
	})
}

// A blocking read can lose its slot between two waits.
func TestARevocationEndsTheNextWait(t *testing.T) {
	p := smallPools()
	tickets := []*Ticket{open(t.Context(), p, "1"), open(t.Context(), p, "1"), withToken(t, p)}
	for _, ticket := range tickets {
		_, err := ticket.BeginWait()
		require.NoError(t, err)
	}
	ctx, cancel := context.WithCancelCause(t.Context())
	tickets[1].OnRevoke(cancel)
	require.ErrorIs(t, context.Cause(ctx), errTooManyWaiting)
}

func TestSmallRequestsOfOneTenantDoNotBlockALargeResponseOfAnother(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p := smallPools()
		for range 32 {
			go func() {
				for t.Context().Err() == nil {
					attacker := open(t.Context(), p, "0")
					_ = attacker.Take(Body, maxMemory/16)
					select {
					case <-time.After(holdGrace / 10):
					case <-t.Context().Done():
					}
					attacker.Close()
				}
			}()
		}
		synctest.Wait()
		read := withToken(t, p)
		require.Error(t, read.Take(Repeatable, largeSize))
		require.NoError(t, read.AwaitRepeatable())
	})
}

func TestTheLargestTenantDoesNotEndASlowUploadOfALightOne(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p := smallPools()
		slow, attacker := withToken(t, p), open(t.Context(), p, "0")
		require.NoError(t, slow.Take(Body, maxMemory/16))
		require.NoError(t, attacker.Take(Body, maxMemory/16*15))
		slow.Client().AwaitBody()
		time.Sleep(lightGrace)
		require.Error(t, attacker.Take(Repeatable, maxMemory/16))
		require.False(t, slow.MemoryLost())
	})
}

// The timer of a blocking read can run when the ticket belongs to the next request already.
func TestALateStopDoesNotAffectTheNextRequest(t *testing.T) {
	ticket := open(t.Context(), smallPools(), "1")
	stop := ticket.OnRevoke(func(error) {})
	stop()
	ticket.Close()

	ctx, cancel := context.WithCancelCause(t.Context())
	ticket.OnRevoke(cancel)
	stop()
	ticket.waiting.reservation.Revoke()
	require.ErrorIs(t, context.Cause(ctx), errTooManyWaiting)
}

func TestASmallerTenantWaitsForAWriteInProgress(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p := smallPools()
		write := openWith(t.Context(), p, "0", http.MethodPut)
		require.NoError(t, write.Take(Body, maxMemory))
		require.ErrorIs(t, withToken(t, p).Take(Body, 1), errNoMemory)
		require.False(t, write.MemoryLost())

		require.NoError(t, write.Take(Response, largeSize))
		require.NoError(t, withToken(t, p).Take(Body, 1), "sending a large response can take long")
		write.Close()
	})
}

func TestAWriteThatWaitsForMemoryIsPreemptedWithAnError(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p := smallPools()
		require.NoError(t, open(t.Context(), p, "0").Take(Decoded, maxMemory))
		write := openWith(t.Context(), p, "0", http.MethodPut)
		require.NoError(t, write.Take(Body, maxMemory))
		go func() { _ = withToken(t, p).Take(Body, 1) }()
		begin := time.Now()
		require.ErrorIs(t, write.Take(Decoded, largeSize), errNoMemory)
		require.Equal(t, holdGrace, time.Since(begin))
	})
}

func TestAWriteInProgressLosesItsMemoryLast(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p := smallPools()
		write, read := openWith(t.Context(), p, "0", http.MethodPut), open(t.Context(), p, "0")
		defer write.Close()
		defer read.Close()
		require.NoError(t, write.Take(Header, maxMemory/8*3))
		require.NoError(t, read.Take(Header, maxMemory/8))

		require.NoError(t, withToken(t, p).Take(Header, maxMemory/8))
		require.False(t, write.MemoryLost())
		require.NoError(t, withToken(t, p).Take(Header, maxMemory/8))
		require.True(t, write.MemoryLost())
	})
}
