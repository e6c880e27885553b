package registry

import (
	"context"
	"time"

	"github.com/neogan74/konsul/internal/clock/sleep"
	"github.com/neogan74/konsul/service/request"
)

// registrationPoll is how often AwaitOwnNode reads the state.
const registrationPoll = 20 * time.Millisecond

// AwaitOwnNode returns when this node is in the registry, when the registrationWait of NewRegistry
// has passed, or when ctx ends.
func (r *Registry) AwaitOwnNode(ctx context.Context) {
	if r.settled.Load() {
		return
	}
	limited, cancel := context.WithDeadline(ctx, r.registeredBy)
	defer cancel()
	for limited.Err() == nil && !r.hasOwnNode(ctx) {
		_ = sleep.For(limited, registrationPoll) // the loop checks the context
	}
	if ctx.Err() == nil {
		r.settled.Store(true)
	}
}

func (r *Registry) hasOwnNode(ctx context.Context) bool {
	state, err := request.NewestRegistry(ctx, r.backend)
	return err == nil && state.Node(r.backend.NodeID()).Registered()
}
