package peer

import "context"

// maxRequestID bounds the id in a frame, in bytes. The reader drops a longer one.
const maxRequestID = 256

type requestIDKey struct{}

// WithRequestID names the client's request that calls with the context are part of. The id goes to
// the other node, for its log.
func WithRequestID(ctx context.Context, id string) context.Context {
	return context.WithValue(ctx, requestIDKey{}, id)
}

// RequestID returns the id that WithRequestID set, on this node or on the calling node; "" if there
// is none.
func RequestID(ctx context.Context) string {
	id, _ := ctx.Value(requestIDKey{}).(string)
	return id
}
