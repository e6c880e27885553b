package fair

import "context"

// System is the owner of the work that a node does for itself, such as storing the results of
// checks. Its group cannot be the name of a token.
var System = Owner{Group: "/system"}

type ownerKey struct{}

// NewContext returns a context whose work counts for an owner.
func NewContext(ctx context.Context, o Owner) context.Context {
	return context.WithValue(ctx, ownerKey{}, o)
}

// FromContext returns the owner of ctx, or System if it has none.
func FromContext(ctx context.Context) Owner {
	if o, ok := ctx.Value(ownerKey{}).(Owner); ok {
		return o
	}
	return System
}
