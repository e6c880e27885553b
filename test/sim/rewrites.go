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
)

// isRewritten reports whether rewrites may write a key. No other write of it may use
// compare-and-set, because the checker recognizes the entries of rewrites by that.
func isRewritten(key string) bool {
	return strings.HasPrefix(key, configPrefix) || isSetting(key) || key == busyKey
}

var configKeys = []string{"cfg/1", "cfg/2", "cfg/3", configLock}

// rewrite is one request for an apply or a rollback.
type rewrite struct {
	*call
	prefix string
	// items is nil for a rollback, and to is 0 for an apply.
	items map[string]string
	// Only a dry run omits from. After a lost response the checker would not know it.
	from, to               uint64
	prune, partial, dryRun bool
	response               rewriteResponse
}

// rewriteResponse has the fields of both responses.
type rewriteResponse struct {
	wire.Applied
	Restored, Reverted uint64
}

func (r *rewrite) request() request {
	query := url.Values{"prefix": {r.prefix}}
	for name, isSet := range map[string]bool{"prune": r.prune, "partial": r.partial, "dry_run": r.dryRun} {
		if isSet {
			query.Set(name, "true")
		}
	}
	if r.from != 0 {
		query.Set("from", fmt.Sprint(r.from))
	}
	if r.items != nil {
		return post(withQuery("/apply", query), map[string]any{"items": r.items})
	}
	query.Set("to", fmt.Sprint(r.to))
	return request{method: http.MethodPost, target: withQuery("/rollback", query)}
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
		if attempt.status == http.StatusOK && c.rand.IntN(8) > 0 {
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
	other := pick(c.rand, fsmtest.Set(keys[1], c.configValue()), &command.Op{Kind: command.Op_DELETE, Key: []byte(keys[1])})
	return transaction(&command.Txn{Then: []*command.Op{set, other}})
}

// useRewrites changes some keys, and then undoes that, rolls back further, or applies new values.
func (c *client) useRewrites() {
	edit := c.write(c.anyNode(), c.configEdit(), false)
	if edit.status != http.StatusOK {
		return
	}
	r := rewrite{prefix: configPrefix, from: edit.index, partial: c.rand.IntN(4) == 0}
	switch c.rand.IntN(3) {
	case 0:
		r.to = r.from - 1
	case 1:
		r.to = r.from - min(c.rand.Uint64N(pick[uint64](c.rand, 100, 2000)), r.from-1)
	default:
		r.items = map[string]string{}
		r.prune = c.rand.IntN(2) == 0
		for range 3 {
			r.items[pick(c.rand, configKeys...)] = c.configValue()
		}
	}
	if c.rand.IntN(3) == 0 {
		plan := r
		plan.dryRun = true
		plan.from = pick(c.rand, 0, r.from)
		r.from = max(r.from, c.rewrite(plan).response.From)
	}
	c.rewrite(r)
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
	undoAt := c.rand.IntN(len(reads))
	for i, r := range reads {
		c.read(c.anyNode(), r)
		if i == undoAt {
			c.rewrite(rewrite{prefix: configPrefix, from: deletion.index, to: before, partial: c.rand.IntN(2) == 0})
		}
	}
	// The model copies all keys for each write, so the large prefix must not stay.
	c.write(c.anyNode(), deletePrefix(configPrefix+"many/"), true)
}
