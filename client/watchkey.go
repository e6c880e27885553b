package client

import (
	"context"
	"errors"
	"iter"
)

// WatchKey yields the current entry of a key, and then the new one after every change. If the key
// does not exist, the entry only has its Key, and its ModifyIndex is 0. Unlike Watch it may skip
// intermediate states, so it cannot fail because it is slow. It ends as WatchService does. Options
// as for Get; not Wait, At, AsOf, InCluster or WithMeta.
//
//	for entry, err := range c.WatchKey(ctx, "app/config") {
func (c *Client) WatchKey(ctx context.Context, key string, options ...ReadOption) iter.Seq2[Entry, error] {
	read := func(options []ReadOption) (Entry, error) {
		entry, err := c.Get(ctx, key, options...)
		if errors.Is(err, ErrNotFound) {
			return Entry{Key: key}, nil
		}
		return entry, err
	}
	return follow(ctx, options, read, func(e Entry) Entry { e.ExpiresIn = 0; return e })
}
