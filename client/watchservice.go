package client

import (
	"context"
	"errors"
	"iter"
	"reflect"
	"slices"

	"github.com/neogan74/konsul/client/apicall"
	"github.com/neogan74/konsul/internal/clock/sleep"
)

var errNoIndex = errors.New("watching: the response has no X-Konsul-Index")

// WatchService yields the live instances of a service, first the current ones and then the new ones
// after every change; an empty list if there are none. Unlike Watch it may skip intermediate
// states, so it cannot fail because it is slow. It ends with the context, the loop, or an error
// that the same request would get again. After the first successful read it retries lost
// connections, and follows a restore or a cluster that was set up anew. Options as for Service; not
// Wait, At, InCluster or WithMeta.
//
//	for instances, err := range c.WatchService(ctx, "web", client.Healthy()) {
func (c *Client) WatchService(ctx context.Context, name string, options ...ReadOption) iter.Seq2[[]Instance, error] {
	read := func(options []ReadOption) ([]Instance, error) {
		instances, err := c.Service(ctx, name, options...)
		if errors.Is(err, ErrServiceNotFound) || errors.Is(err, ErrServiceExpired) {
			return nil, nil
		}
		return instances, err
	}
	return follow(ctx, options, read, lasting)
}

// follow yields the results of read: the first at once, and further ones when a blocking read
// returns a change. lasting returns a copy without the fields that change all the time, such as
// ExpiresIn.
func follow[T any](
	ctx context.Context, options []ReadOption, read func([]ReadOption) (T, error), lasting func(T) T,
) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		var none, last T
		var position Meta // of the last successful read
		started := false
		for failures := 0; ; {
			var meta Meta
			blocking := append(options[:len(options):len(options)], WithMeta(&meta))
			waits := position.Index > 0
			if waits {
				blocking = append(blocking, Wait(position.Index, 0), InCluster(position.Cluster))
			}
			found, err := read(blocking)
			switch {
			case ctx.Err() != nil:
				yield(none, ctx.Err())
				return
			case waits && errors.Is(err, ErrReset):
				position = Meta{}
				continue
			case err != nil && started && resumable(err):
				_ = sleep.For(ctx, apicall.Backoff(failures)) // the loop checks ctx
				failures++
				continue
			case err != nil:
				yield(none, err)
				return
			case meta.Index == 0:
				yield(none, errNoIndex)
				return
			}
			// If nothing has changed, the blocking read has timed out.
			if now := lasting(found); !started || !reflect.DeepEqual(now, last) {
				last = now
				if !yield(found, nil) {
					return
				}
			}
			failures = 0
			started = true
			position = meta
		}
	}
}

// lasting returns a copy without the fields that change all the time, such as ExpiresIn.
func lasting(instances []Instance) []Instance {
	instances = slices.Clone(instances)
	for i := range instances {
		instances[i].ExpiresIn = 0
	}
	return instances
}
