package fair

import "context"

// System is the owner of the work that a node does for itself, such as storing the results of
// checks. Its group cannot be the name of a token.
var System = Owner{Group: "/system"}

// Context carries the owner of a request to the pools of lower layers. Another context may embed it
// to save an allocation.
type Context struct {
	context.Context
	Owner Owner
}

type ownerKey struct{}

// Value implements context.Context.
func (c *Context) Value(key any) any {
	if key == (ownerKey{}) {
		return &c.Owner
	}
	return c.Context.Value(key)
}

// NewContext returns a context whose work counts for an owner.
func NewContext(ctx context.Context, o Owner) context.Context {
	return &Context{Context: ctx, Owner: o}
}

// FromContext returns the owner of ctx, or System if it has none.
func FromContext(ctx context.Context) Owner {
	if o, ok := ctx.Value(ownerKey{}).(*Owner); ok {
		return *o
	}
	return System
}
