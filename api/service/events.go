package service

import (
	"context"
	"slices"

	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/internal/security/acl"
)

// visibleEvents removes the events of the keys and services that the request may not see.
func (a *access) visibleEvents(events []fsm.Event, want acl.Level) []fsm.Event {
	return slices.DeleteFunc(events, func(e fsm.Event) bool {
		if e.Name != "" {
			return !a.who.AllowsName(acl.Services, []byte(e.Name), want)
		}
		return !a.who.AllowsName(acl.Keys, e.Key, want)
	})
}

// waitVisible returns when there is a change that the request may see, so that a response does not
// show that something else has changed. Only a filter for a prefix of keys may find hidden changes,
// and it must be the only filter.
func (c *Caller) waitVisible(ctx context.Context, filters []fsm.Filter, after uint64) error {
	if len(filters) == 1 && filters[0].OfPrefix() && !c.who.AllowsBelow(acl.Keys, filters[0].Prefix, acl.List) {
		return c.waitVisibleEvent(ctx, filters[0], after)
	}
	return c.s.node.WaitChange(ctx, after, filters...)
}

// waitVisibleEvent is waitVisible for a filter that also finds changes which the request may not
// see.
func (c *Caller) waitVisibleEvent(ctx context.Context, f fsm.Filter, after uint64) error {
	sub, err := c.s.node.Subscribe(f, after)
	if err != nil {
		return err
	}
	defer sub.Close()
	for {
		events, _, err := sub.Next(ctx)
		if err != nil || len(c.visibleEvents(events, acl.List)) > 0 {
			return err
		}
	}
}
