package peer

import "context"

// maxRequestID bounds the id in a frame, in bytes. The reader drops a longer one.
const maxRequestID = 256

type requestIDKey struct{}

// requestContext takes one allocation, where context.WithValue with a string takes two.
type requestContext struct {
	context.Context
	id string
}

func (c *requestContext) Value(key any) any {
	if key == (requestIDKey{}) {
		return c
	}
	return c.Context.Value(key)
}

// WithRequestID names the client's request that calls with the context are part of. The id goes to
// the other node, for its log.
func WithRequestID(ctx context.Context, id string) context.Context {
	return &requestContext{ctx, id}
}

// RequestID returns the id that WithRequestID set, on this node or on the calling node; "" if there
// is none.
func RequestID(ctx context.Context) string {
	if c, ok := ctx.Value(requestIDKey{}).(*requestContext); ok {
		return c.id
	}
	return ""
}
