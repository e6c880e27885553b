package fair

import "context"

// System is the tenant of the work that a node does for itself, such as storing the results of
// checks. Its group cannot be the name of a token.
var System = Tenant{Group: "/system"}

type tenantKey struct{}

// NewContext returns a context whose work counts for a tenant.
func NewContext(ctx context.Context, t Tenant) context.Context {
	return context.WithValue(ctx, tenantKey{}, t)
}

// FromContext returns the tenant of ctx, or System if it has none.
func FromContext(ctx context.Context) Tenant {
	if t, ok := ctx.Value(tenantKey{}).(Tenant); ok {
		return t
	}
	return System
}
