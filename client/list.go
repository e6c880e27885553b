package client

import (
	"context"
	"iter"
	"net/http"
	"slices"
	"strconv"

	"github.com/neogan74/konsul/client/apicall"
	"github.com/neogan74/konsul/client/wire/kvproto"
)

// ListOptions select the keys of a list.
type ListOptions struct {
	// Prefix of the keys; empty = all keys.
	Prefix string
	// After selects only keys greater than this one, in byte order; or the Next of a page.
	After string
	// Separator folds keys that share a prefix up to it, as directories do: "a/b" and
	// "a/c" become "a/". In a list of entries, such a name has Entry.Folder.
	Separator string
	// Contains selects only keys with this text in their name, in any case. It excludes Separator.
	// One request examines a bounded number of keys, so a page can be empty and have More.
	Contains string
	// PageSize is how many keys one request returns; 0 = the server's default (1,000), at most
	// 10,000.
	PageSize int
}

// Page is a part of a list, at one consistent version.
type Page struct {
	// Keys, in byte order; set only by ListKeys.
	Keys []string
	// Entries, in byte order of their keys; set only by ListEntries.
	Entries []Entry
	// Next is the After of the next page: the last key if it is UTF-8, else an encoded form. More
	// says whether there is a next page.
	Next string
	More bool
	// Meta has the index of the version.
	Meta Meta
}

// ListKeys reads one page of keys.
func (c *Client) ListKeys(ctx context.Context, o ListOptions, options ...ReadOption) (Page, error) {
	return c.page(ctx, o, false, options)
}

// ListEntries reads one page of keys with their values.
func (c *Client) ListEntries(ctx context.Context, o ListOptions, options ...ReadOption) (Page, error) {
	return c.page(ctx, o, true, options)
}

// Keys yields all keys at one index, as List does.
func (c *Client) Keys(ctx context.Context, o ListOptions, options ...ReadOption) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		for page, err := range c.pages(ctx, o, false, options) {
			if err != nil {
				yield("", err)
				return
			}
			for _, key := range page.Keys {
				if !yield(key, nil) {
					return
				}
			}
		}
	}
}

// List yields all entries in the order of their keys. It reads every page at the index of the
// first, so it never shows a part of a transaction. It ends after an error. That is ErrCompacted if
// the loop takes longer than the history reaches back, after a restore, or if the list continues
// at a node with a shorter history. A new list with ListOptions.After then continues at the newest
// index. In another cluster the error is ErrReset.
func (c *Client) List(ctx context.Context, o ListOptions, options ...ReadOption) iter.Seq2[Entry, error] {
	return func(yield func(Entry, error) bool) {
		for page, err := range c.pages(ctx, o, true, options) {
			if err != nil {
				yield(Entry{}, err)
				return
			}
			for _, entry := range page.Entries {
				if !yield(entry, nil) {
					return
				}
			}
		}
	}
}

func (c *Client) pages(ctx context.Context, o ListOptions, values bool, options []ReadOption) iter.Seq2[Page, error] {
	return func(yield func(Page, error) bool) {
		next, nextOptions := o, options
		for {
			page, err := c.page(ctx, next, values, nextOptions)
			if !yield(page, err) || err != nil || !page.More {
				return
			}
			next.After = page.Next
			nextOptions = append(slices.Clip(options), continueAt(page.Meta.Index), InCluster(page.Meta.Cluster))
		}
	}
}

// continueAt is At for the further pages of a list. It cancels Wait, which is for the first page.
func continueAt(index uint64) ReadOption {
	return readOption(func(r *request) {
		r.setUint("at", index)
		r.Query.Del("index")
		r.Query.Del("wait")
		r.Extra = 0
	})
}

func (c *Client) page(ctx context.Context, o ListOptions, values bool, options []ReadOption) (Page, error) {
	var page Page
	req := &request{Method: http.MethodGet, Path: "/kv"}
	filters := map[string]string{"prefix": o.Prefix, "after": o.After, "separator": o.Separator, "contains": o.Contains}
	for name, value := range filters {
		if value != "" {
			req.set(name, value)
		}
	}
	if o.PageSize > 0 {
		req.set("limit", strconv.Itoa(o.PageSize))
	}
	if values {
		req.set("values", "true")
	}
	req.applyRead(options)
	asked := (*Meta)(req.Meta)
	req.Meta = (*apicall.Meta)(&page.Meta)
	body := pageBody{values: values}
	if err := c.call(ctx, req, &body); err != nil {
		return Page{}, err
	}
	if err := decodeKeys(body.Keys, body.KeysEncoding); err != nil {
		return Page{}, err
	}
	page.Keys = body.Keys
	page.Entries = body.Entries
	page.Next = body.Next
	page.More = body.Next != ""
	if asked != nil {
		*asked = page.Meta
	}
	return page, nil
}

// pageBody is the response to GET /kv.
type pageBody struct {
	Keys         []string `json:"keys"`
	KeysEncoding string   `json:"keys_encoding"`
	Entries      []Entry  `json:"entries"`
	Next         string   `json:"next"`

	values bool // the request asks for entries
}

// NewProtobuf implements apicall.ProtobufResult.
func (*pageBody) NewProtobuf() kvproto.Response { return new(kvproto.Page) }

// FromProtobuf implements apicall.ProtobufResult. As with JSON, an empty list is not nil.
func (p *pageBody) FromProtobuf(resp kvproto.Response) error {
	page := resp.(*kvproto.Page)
	p.Next = page.Next
	if !p.values {
		p.Keys = make([]string, len(page.Keys))
		for i, key := range page.Keys {
			p.Keys[i] = string(key)
		}
		return nil
	}
	p.Entries = make([]Entry, len(page.Entries))
	for i, entry := range page.Entries {
		p.Entries[i] = entryFromProtobuf(entry)
	}
	return nil
}
