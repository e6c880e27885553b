package sim

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/fsm/fsmtest"
	"github.com/neogan74/konsul/internal/clock/sleep"
)

const (
	configPrefix = "cfg/"
	configLock   = configPrefix + "lock"
	// orderPrefix has one key for each client of a crowd.
	orderPrefix = "orders/"
)

// isRewritten reports whether rewrites may write a key. No other write of it may use
// compare-and-set, because the checker recognizes the entries of rewrites by that.
func isRewritten(key string) bool {
	return strings.HasPrefix(key, configPrefix) || strings.HasPrefix(key, orderPrefix) || isSetting(key) ||
		key == busyKey || strings.HasPrefix(key, largeFolders)
}

// configKeys has a key that begins with another, so that an exact name differs from a prefix.
var configKeys = []string{"cfg/1", "cfg/2", "cfg/20", configLock}

// rewrite is one request for an apply, a copy, a rollback or an undo.
type rewrite struct {
	*call
	isUndo bool
	prefix string
	// keys has the named keys of an undo, or the key that a rollback has instead of a prefix.
	keys []string
	// Only an apply has items, and its to is 0. With nil flags, the keys keep theirs.
	items map[string]string
	flags map[string]uint64
	ttls  map[string]wire.Duration
	// A copy has a source, and is an apply whose items the checker takes from there.
	source string
	move   bool
	// Only a dry run omits from. After a lost response the checker would not know it.
	from, to               uint64
	prune, partial, dryRun bool
	response               rewriteResponse
}

// undoOf returns the undo of the change at an index. Without keys, it undoes the whole change.
func undoOf(index uint64, keys ...string) rewrite {
	return rewrite{isUndo: true, from: index, to: index - 1, keys: keys}
}

// rewriteResponse has the fields of all these responses.
type rewriteResponse struct {
	wire.Applied
	Restored, Reverted uint64
	Incomplete         bool
	Unfinished         bool
	Keys               []loggedChange `json:"keys"`
}

func (r *rewrite) request() request {
	query := url.Values{}
	for name, isSet := range map[string]bool{"prune": r.prune, "partial": r.partial, "dry_run": r.dryRun} {
		if isSet {
			query.Set(name, "true")
		}
	}
	if r.isUndo {
		query.Set("index", fmt.Sprint(r.from))
		if r.keys != nil {
			return post(withQuery("/undo", query), wire.BatchKeys{Keys: r.keys})
		}
		return request{method: http.MethodPost, target: withQuery("/undo", query)}
	}
	if r.from != 0 {
		query.Set("from", fmt.Sprint(r.from))
	}
	switch {
	case r.source != "":
		query.Set("source", r.source)
		query.Set("destination", r.prefix+copyFolder)
		query.Set("move", fmt.Sprint(r.move))
		return request{method: http.MethodPost, target: withQuery("/copy", query)}
	case r.keys != nil:
		query.Set("key", r.keys[0])
	default:
		query.Set("prefix", r.prefix)
	}
	if r.items != nil {
		body := wire.ApplyItems[string]{Flags: r.flags, TTLs: r.ttls}
		body.Items = r.items
		return post(withQuery("/apply", query), body)
	}
	query.Set("to", fmt.Sprint(r.to))
	return request{method: http.MethodPost, target: withQuery("/rollback", query)}
}

// written returns the number of keys that the response counts as written.
func (r rewriteResponse) written() uint64 {
	return r.Created + r.Restored + r.Updated + r.Reverted + r.Deleted
}

// hasReport reports whether the response counts the keys.
func (r *rewrite) hasReport() bool {
	return r.status == http.StatusOK || r.failure.Code == wire.CodeWithheld
}

// entry returns the index of the request's own acknowledged write, or 0. The last index in the body
// may also be that of an earlier attempt, but the header then has another one.
func (r *rewrite) entry() uint64 {
	if r.index != r.response.LastIndex {
		return 0
	}
	return r.index
}

// rewrite sends a request after a pause, in which other clients may cause conflicts. It repeats the
// request after an error, and sometimes also after a success. It returns the last attempt.
func (c *client) rewrite(r rewrite) (attempt *rewrite) {
	ch := change{request: r.request()}
	c.sign(&ch)
	for range 3 {
		_ = sleep.For(c.run.ctx, upTo(c.rand, 300*time.Millisecond)) // the request then fails
		ch.request.timeout = c.timeout()
		attempt = c.run.sendRewrite(c.anyNode(), r, ch.request)
		if attempt.hasReport() && c.rand.IntN(8) > 0 {
			break
		}
	}
	return attempt
}

// sendRewrite sends one attempt, and keeps it for the checker.
func (r *run) sendRewrite(m *member, attempt rewrite, req request) *rewrite {
	attempt.call = r.send(m, req)
	_ = json.Unmarshal(attempt.body, &attempt.response) // the checker reports a missing from
	add(&r.history, &r.history.rewrites, &attempt)
	return &attempt
}

// configValue returns one of two values, so that keys are often as wanted or change back.
func (c *client) configValue() string { return pick(c.rand, "on", "off") }

func (c *client) configEdit() change {
	keys := shuffled(c.rand, configKeys)
	set := fsmtest.Set(keys[0], c.configValue())
	set.Ttl = int64(c.ttl())
	if c.rand.IntN(3) == 0 {
		set.Flags = c.rand.Uint64N(2)
		return single(set)
	}
	other := pick(c.rand, fsmtest.Set(keys[1], c.configValue()), &command.Op{
		Kind: command.Op_DELETE,
		Key:  []byte(keys[1]),
	})
	return transaction(&command.Txn{Then: []*command.Op{set, other}})
}

// useRewrites changes some keys, and then undoes that, rolls back, or applies new values. Sometimes
// it undoes that rewrite, too.
func (c *client) useRewrites() {
	edit := c.write(c.anyNode(), c.configEdit(), false)
	if edit.status != http.StatusOK {
		return
	}
	newRewrite := pick(c.rand, c.configUndo, c.configRollback, c.configApply)
	r := newRewrite(edit.index)
	if c.rand.IntN(3) == 0 {
		plan := r
		plan.dryRun = true
		if !r.isUndo {
			plan.from = pick(c.rand, 0, r.from)
		}
		r.from = max(r.from, c.rewrite(plan).response.From)
	}
	written := c.rewrite(r).response.Indexes
	if len(written) > 0 && c.rand.IntN(3) == 0 {
		c.rewrite(c.configUndo(written[0]))
	}
}

// undoInCrowd writes the client's own key, often at the same index as other clients do. Sometimes
// it then undoes that index, with or without naming the key.
func (c *client) undoInCrowd() {
	key := orderPrefix + c.name
	edit := c.write(c.anyNode(), single(fsmtest.Set(key, c.unique())), false)
	if edit.status != http.StatusOK || c.rand.IntN(5) > 0 {
		return
	}
	undo := pick(c.rand, undoOf(edit.index), undoOf(edit.index, key))
	undo.partial = c.rand.IntN(2) == 0
	c.rewrite(undo)
}

// configUndo may name a key twice, or one that the change has not written.
func (c *client) configUndo(index uint64) rewrite {
	r := undoOf(index)
	r.partial = c.rand.IntN(4) == 0
	for range pick(c.rand, 0, 0, 0, 1, 1, 2) {
		r.keys = append(r.keys, pick(c.rand, configKeys...))
	}
	return r
}

func (c *client) configRollback(from uint64) rewrite {
	distance := c.rand.Uint64N(pick[uint64](c.rand, 3, 100, 100, 2000))
	r := rewrite{prefix: configPrefix, from: from, to: from - min(distance, from-1)}
	if c.rand.IntN(3) == 0 {
		r.keys = []string{pick(c.rand, configKeys...)}
	}
	return r
}

func (c *client) configApply(from uint64) rewrite {
	r := rewrite{prefix: configPrefix, from: from, items: map[string]string{}, ttls: map[string]wire.Duration{}}
	r.partial = c.rand.IntN(4) == 0
	r.prune = c.rand.IntN(2) == 0
	r.flags = pick(c.rand, nil, map[string]uint64{})
	for range 3 {
		key := pick(c.rand, configKeys...)
		r.items[key] = c.configValue()
		if r.flags != nil && c.rand.IntN(3) == 0 {
			r.flags[key] = 1
		}
		ttl := c.ttl()
		if ttl != 0 {
			r.ttls[key] = wire.Duration(ttl)
		}
	}
	return r
}

// useLargePrefix deletes configPrefix with a range tombstone. It then reads the states before and
// after the deletion, and undoes it. The first requests often arrive before the sweep.
func (c *client) useLargePrefix() {
	c.write(c.anyNode(), transaction(c.manyKeys(configPrefix)), true)
	deletion := c.write(c.anyNode(), deletePrefix(configPrefix), true)
	if deletion.status != http.StatusOK {
		return
	}
	before := deletion.index - 1
	key := fmt.Sprint(configPrefix, "many/", c.rand.IntN(largePrefix))
	reads := shuffled(c.rand, []*read{
		{key: key}, {key: key, at: before},
		{key: configPrefix, list: true}, {key: configPrefix, list: true, at: before},
		{key: configPrefix, list: true, changes: true}, {backup: true},
	})
	undo := pick(c.rand, undoOf(deletion.index), undoOf(deletion.index), undoOf(deletion.index, key))
	undo.partial = c.rand.IntN(2) == 0
	undoAt := c.rand.IntN(len(reads))
	for i, r := range reads {
		c.read(c.anyNode(), r)
		if i == undoAt {
			c.rewrite(undo)
		}
	}
	// The model copies all keys for each write, so the large prefix must not stay.
	c.write(c.anyNode(), deletePrefix(configPrefix+"many/"), true)
}
