package peer

import (
	"context"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/fair"
	"github.com/neogan74/konsul/internal/testkit"
)

// The id of the client's request arrives with that call and with no other.
func TestRequestIDsArrive(t *testing.T) {
	l, c := node(t, "c"), client(t, "c")
	const method = 216
	l.server.Handle(method, wideBounds, func(ctx context.Context, _ string, _ []byte) ([]byte, error) {
		return []byte(RequestID(ctx)), nil
	})
	arrives := func(ctx context.Context) string {
		id, err := c.Call(ctx, "server", l.Addr().String(), method, nil)
		require.NoError(t, err)
		return string(id)
	}
	ctx := testkit.Context(t)
	require.Equal(t, "order-4711", arrives(WithOrigin(ctx, fair.System, "order-4711")))
	require.Empty(t, arrives(ctx))
	require.Empty(t, arrives(WithOrigin(ctx, fair.System, strings.Repeat("x", maxOrigin+1))))
}

func TestAMethodIsRegisteredOnce(t *testing.T) {
	s := NewServer()
	s.Handle(1, wideBounds, nil)
	require.Panics(t, func() { s.Handle(1, wideBounds, nil) })
}
