package conns

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit/bubble"
)

// A client that is not silent keeps its memory. A request that stops waiting leaves the queue.
func TestAWaitForMemoryEndsWithItsContext(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m := NewMemory(10)
		var holder, waiter Claim
		holder.Reset(m, new(Conn))
		waiter.Reset(m, new(Conn))
		require.True(t, holder.TryTake(10))
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		require.ErrorIs(t, waiter.Take(ctx, 1), ErrNoMemory)
		require.False(t, holder.Lost())
		holder.Release()
		require.Zero(t, m.Used())
	})
}

func TestASilentClientLosesItsMemory(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m, stream := NewMemory(10), newStream(new(Conn), nil)
		var silent, waiter Claim
		silent.Reset(m, stream)
		waiter.Reset(m, new(Conn))
		require.True(t, silent.TryTake(10))
		stream.Await()
		begin := time.Now()
		require.NoError(t, waiter.Take(t.Context(), 1))
		require.Equal(t, silenceGrace+silenceGrace/4, time.Since(begin))
		require.True(t, silent.Lost())
		require.False(t, silent.TryTake(1))
	})
}

func TestBorrowingEndsAtTwiceTheBudget(t *testing.T) {
	m := NewMemory(100)
	var c Claim
	c.Reset(m, (*Conn)(nil))
	if !c.Borrow(100) || !c.Borrow(60) || !c.Borrow(40) || c.Borrow(1) {
		t.Errorf("%d bytes are borrowed, want 200", m.Used())
	}
	c.Release()
	if m.Used() != 0 {
		t.Errorf("%d bytes remain", m.Used())
	}
}
