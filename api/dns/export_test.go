package dns

import (
	"context"

	wire "github.com/miekg/dns"

	"github.com/neogan74/konsul/internal/fair"
)

// NewForwarder returns the handler that StartForwarder serves.
func NewForwarder(ctx context.Context, cfg Config, exchange Exchange) wire.Handler {
	return newFront(ctx, cfg, newForwarder(cfg, exchange, func() string { return cfg.Domain }))
}

// PoolsOf returns the pools of a handler.
func PoolsOf(h wire.Handler) (queries *fair.Quota, workers *fair.Pool) {
	p := h.(*front).pools
	return p.queries, p.workers
}
