package client

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"net/http"
	"strconv"
	"time"

	"github.com/neogan74/konsul/client/apicall"
	"github.com/neogan74/konsul/client/wire"
)

// ApplyOptions have the wanted state of a prefix.
type ApplyOptions struct {
	// Prefix of the keys. It must end with a slash.
	Prefix string
	// Items has at least one key. All begin with Prefix.
	Items map[string][]byte
	// Flags, if not nil, has the flags of the items; an item that it lacks gets 0. With nil, the
	// keys keep their flags.
	Flags map[string]uint64
	// TTLs has the items that expire. An otherwise equal key keeps a TTL that is at least as long.
	TTLs map[string]time.Duration
	// From is the state with which the items are compared; zero = the newest. Later writes are
	// kept. With the From of a dry run, Apply makes only the changes of that dry run.
	From Point
	// Cluster, if not empty, makes the call fail with ErrReset in any other cluster. Copy it from a
	// dry run together with From.
	Cluster string
	// Prune removes the keys with the prefix that are not among the items.
	Prune bool
	// Partial writes the other keys if some are conflicts or locked.
	Partial bool
	// DryRun returns the differences and changes nothing. It needs only read permission.
	DryRun bool
	// Message is as in [Message]. The change carries it.
	Message string
}

// ApplyResult describes the changes of [Changes.Apply].
type ApplyResult struct {
	// From is the index of the state that was compared.
	From uint64
	// Cluster is the id of the cluster to which the indexes belong.
	Cluster string
	// Indexes, FirstIndex and LastIndex are as in [RollbackResult].
	Indexes               []uint64
	FirstIndex, LastIndex uint64
	// Transactions is how many transactions the differences need. With 1 they are atomic.
	Transactions uint64
	// Created, Updated, Deleted and Unchanged are numbers of keys.
	Created, Updated, Deleted, Unchanged uint64
	// Extra keys are not among the items, and stay without Prune. Skipped keys differ, but are
	// locked. Conflicts are keys that another client has changed after From.
	Extra, Skipped, Conflicts uint64
	// ExtraKeys and SkippedKeys have the first ten of each.
	ExtraKeys, SkippedKeys []string
	// Keys and ConflictKeys are as in [RollbackResult].
	Keys, ConflictKeys []Difference
	// Author is that of the call's own writes. A key with another one was changed by someone else.
	Author string
	// Withheld is the number of other keys that are not written because of skipped keys or
	// conflicts. It is 0 with Partial.
	Withheld uint64
	// HistoryExcluded is set if [Changes.Copy] writes keys that keep no history, so that it cannot
	// be undone.
	HistoryExcluded bool
	// Differences has the first writes of a dry run, at most 20,000.
	Differences []Difference
}

// Apply makes the keys with a prefix equal to the items, with durable writes. By default it keeps
// flags and removes TTLs. It does not write equal keys. It needs write permission for the whole
// prefix.
//
// If a key is a conflict or locked, it writes nothing, and the result comes with ErrWithheld. Check
// Skipped and Conflicts after a success too: with Partial, and for a key that changes while a large
// apply is being written.
//
// Invalid options change nothing. After another error keys may be written, the result has only
// From, and the call may be repeated with it.
func (c Changes) Apply(ctx context.Context, o ApplyOptions) (ApplyResult, error) {
	from, err := c.resolve(ctx, o.Prefix, "", o.From, &o.Cluster)
	if err != nil {
		return ApplyResult{}, err
	}
	o.From = Point{Index: from}
	result, err := c.applyPage(ctx, applyPage{ApplyOptions: o}) // a node of an earlier release takes no pages
	if errors.Is(err, ErrTooLarge) {
		result, err = c.applyPages(ctx, o)
	}
	result.From = from
	return result, err
}

func (c Changes) applyPage(ctx context.Context, o applyPage) (ApplyResult, error) {
	body, err := o.body()
	if err != nil {
		return ApplyResult{}, err
	}
	req := &request{Method: http.MethodPost, Path: "/apply", ContentType: "application/json", Body: body}
	req.asRewrite(o.Cluster, o.Message, o.DryRun)
	req.set("prefix", o.Prefix)
	req.set("prune", strconv.FormatBool(o.Prune))
	if o.Partial {
		req.set("partial", "true")
	}
	req.setPoint("from", o.From)
	if o.after+o.until != "" {
		req.set("keys_after", o.after)
		req.set("keys_until", o.until)
		req.setUint("change", o.change)
		req.set("more", strconv.FormatBool(o.more))
	}
	result, err := c.sendApply(ctx, req)
	for i, d := range result.Differences {
		result.Differences[i].After = o.entryAfter(d)
	}
	return result, err
}

// sendApply sends the request for an apply or a copy.
func (c Changes) sendApply(ctx context.Context, req *request) (ApplyResult, error) {
	var resp struct {
		wire.Applied
		Differences  []Difference `json:"differences"`
		Keys         []Difference `json:"keys"`
		ConflictKeys []Difference `json:"conflict_keys"`
	}
	err := c.client.call(ctx, req, &resp)
	if err != nil && !errors.Is(err, ErrWithheld) {
		if !req.Read {
			apicall.MarkPartlyApplied(err)
		}
		return ApplyResult{}, err
	}
	extra, extraErr := decodeKeyObjects(resp.ExtraKeys)
	skipped, skippedErr := decodeKeyObjects(resp.SkippedKeys)
	return ApplyResult{
		Cluster: req.Meta.Cluster, From: resp.From,
		Indexes: resp.Indexes, FirstIndex: resp.FirstIndex, LastIndex: resp.LastIndex, Transactions: resp.Transactions,
		Created: resp.Created, Updated: resp.Updated, Deleted: resp.Deleted, Unchanged: resp.Unchanged,
		Extra: resp.Extra, Skipped: resp.Skipped, Conflicts: resp.Conflicts, Withheld: resp.Withheld,
		ExtraKeys: extra, SkippedKeys: skipped, ConflictKeys: resp.ConflictKeys,
		Keys: resp.Keys, Author: resp.Author, Differences: resp.Differences, HistoryExcluded: resp.HistoryExcluded,
	}, cmp.Or(extraErr, skippedErr, err)
}

// body refuses what exceeds the bytes of a request, because a node may close the connection before
// its refusal arrives. It does not encode items that cannot fit.
func (o *ApplyOptions) body() ([]byte, error) {
	tooLarge := &Error{Code: "too_large", Message: "the request is too large", Limit: wire.MaxApplyBytes, Op: -1}
	size := 0
	for key, value := range o.Items {
		size += len(key) + len(value)
	}
	if len(o.Items) > wire.MaxApplyKeys || size > wire.MaxApplyBytes {
		return nil, tooLarge
	}
	items, err := batchItems(o.Items)
	if err != nil {
		return nil, err
	}
	nameOf := func(key string) string {
		if items.KeysEncoding == wire.Base64 {
			return base64.StdEncoding.EncodeToString([]byte(key))
		}
		return key
	}
	doc := &wire.ApplyItems[textValue]{BatchItems: *items, TTLs: map[string]wire.Duration{}}
	if o.Flags != nil {
		doc.Flags = map[string]uint64{}
	}
	for key, flags := range o.Flags {
		doc.Flags[nameOf(key)] = flags
	}
	for key, ttl := range o.TTLs {
		doc.TTLs[nameOf(key)] = wire.Duration(ttl)
	}
	body, err := json.Marshal(doc)
	if len(body) > wire.MaxApplyBytes {
		return nil, tooLarge
	}
	return body, err
}

// entryAfter returns the entry that a key would get, which the node does not send back.
func (o *ApplyOptions) entryAfter(d Difference) *Entry {
	if d.Kind == wire.KeyDeleted {
		return nil
	}
	after := &Entry{Key: d.Key, Value: o.Items[d.Key], Flags: o.Flags[d.Key], ExpiresIn: o.TTLs[d.Key]}
	if o.Flags == nil && d.Before != nil {
		after.Flags = d.Before.Flags
	}
	return after
}
