package admission

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/fair"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

// A client that is not stalled keeps its memory. A request that stops waiting leaves the queue.
func TestAWaitForMemoryEndsWithItsContext(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m := newBudget(10)
		var holder, waiter reservation
		holder.init(m, new(conn), fair.Tenant{})
		waiter.init(m, new(conn), fair.Tenant{})
		require.True(t, holder.take(10, inOrder))
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		require.False(t, waiter.wait(ctx, 1))
		require.False(t, holder.lost.Load())
		holder.release()
		require.Zero(t, m.used())
	})
}

func TestAStalledClientLosesItsMemory(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m, stream := newBudget(10), newStream(new(conn), nil)
		var stalled, waiter reservation
		stalled.init(m, stream, fair.Tenant{})
		waiter.init(m, new(conn), fair.Tenant{})
		require.True(t, stalled.take(10, inOrder))
		stream.AwaitBody()
		begin := time.Now()
		require.True(t, waiter.wait(t.Context(), 1))
		require.Equal(t, stallGrace+stallGrace/4, time.Since(begin))
		require.True(t, stalled.lost.Load())
		require.False(t, stalled.take(1, inOrder))
	})
}

// uncutClient fails the test if it is cut off.
type uncutClient struct {
	Client
	t *testing.T
}

func (c uncutClient) Cut() { c.t.Error("the client is cut off, so it may not get its response") }

func TestAReservationThatIsRevokedWhileItWaitsGetsNoMemoryButKeepsItsClient(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m := newBudget(10)
		stream := uncutClient{newStream(new(conn), nil), t}
		var body, other reservation
		body.init(m, stream, fair.Tenant{})
		other.init(m, new(conn), fair.Tenant{})
		require.True(t, body.take(10, inOrder))
		stream.AwaitBody()
		time.AfterFunc(2*stallGrace, func() { other.take(1, atOnce) })
		require.False(t, body.wait(t.Context(), 1))
		require.EqualValues(t, 1, m.used())
	})
}

func TestAnOverdraftEndsAtTwiceTheBudget(t *testing.T) {
	m := newBudget(100)
	var c reservation
	c.init(m, (*conn)(nil), fair.Tenant{})
	if !c.take(100, overdraw) || !c.take(60, overdraw) || !c.take(40, overdraw) || c.take(1, overdraw) {
		t.Errorf("%d bytes are taken, want 200", m.used())
	}
	c.release()
	if m.used() != 0 {
		t.Errorf("%d bytes remain", m.used())
	}
}
