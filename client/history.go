package client

import (
	"context"
	"strconv"
	"time"
)

// Version is one change of a key.
type Version struct {
	Index uint64 `json:"index"`
	// Time and Author are as in Entry. A deletion has them, too.
	Time    time.Time `json:"time,omitzero"`
	Author  string    `json:"author,omitempty"`
	Deleted bool      `json:"deleted,omitempty"`
	// Message says why the key changed, see [Message]; empty before the history.
	Message string `json:"message,omitempty"`
	// Undoes is the index of the change that this one reverts; 0 = it is no undo.
	Undoes uint64 `json:"undoes,omitempty"`
	// Entry is the written entry, without ExpiresIn; zero for a deletion.
	Entry Entry `json:"entry,omitzero"`
}

// History is a page of the versions of a key, the newest first.
type History struct {
	Versions []Version `json:"versions"`
	// OldestIndex is the index after which the node has all changes of the key.
	OldestIndex uint64 `json:"oldest_index"`
	// Next is the index for At that reads the next page; 0 = this is the last one.
	Next uint64 `json:"next,omitempty"`
}

// History reads at most limit versions of a key; 0 = the server's default (20), at most 1,000. A
// key without versions is not an error.
func (c *Client) History(ctx context.Context, key string, limit int, options ...ReadOption) (History, error) {
	if err := checkKey(key); err != nil {
		return History{}, err
	}
	req := getRequest(keyPath(key)).applyRead(options)
	req.set("history", "true")
	if limit != 0 {
		req.set("limit", strconv.Itoa(limit))
	}
	return fetch[History](ctx, c, req)
}
