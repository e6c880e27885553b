package migrate

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/clock/sleep"
)

// maxValue is the largest value that Konsul accepts. A larger one could end the connection instead
// of being refused.
const maxValue = client.MaxValueLen

// refusal returns why Konsul cannot store an entry; "" = it can.
func refusal(e *Entry) string {
	switch {
	case len(e.Key) > client.MaxKeyLen:
		return fmt.Sprintf("the key has %d bytes, at most %d are allowed", len(e.Key), client.MaxKeyLen)
	case len(e.Value) > maxValue:
		return fmt.Sprintf("the value has %d bytes, at most %d are allowed", len(e.Value), maxValue)
	}
	return ""
}

// maxRaces is how often a batch is planned again because others change its keys at the same time.
const maxRaces = 32

// apply writes the differences between the items and the keys in Konsul. Each attempt reads those
// keys again, so it does not matter whether an earlier one was applied.
func (c *copier) apply(ctx context.Context, batch []*item) error {
	var firstFailure time.Time
	races := 0
	for {
		err := c.try(context.WithoutCancel(ctx), batch)
		switch {
		case err == nil:
			return nil
		case client.IsCASConflict(err) && races < maxRaces:
			races++
			continue
		case !transient(err) || ctx.Err() != nil:
			return err
		case firstFailure.IsZero():
			firstFailure = time.Now()
		case time.Since(firstFailure) > DefaultRetryTimeout:
			return err
		}
		if sleep.For(ctx, pause) != nil {
			return err
		}
	}
}

// transient reports whether an error of Konsul is likely to be temporary.
func transient(err error) bool {
	var failed *client.Error
	if !errors.As(err, &failed) {
		return false
	}
	// bad_request without a status means that the client itself has refused the request.
	noResponse := failed.Status == 0 && failed.Code != "bad_request"
	return noResponse || failed.Status >= 500 || client.IsNotApplied(err) || client.IsUnknownOutcome(err)
}

func (c *copier) try(ctx context.Context, batch []*item) error {
	var open []*item
	for _, it := range batch {
		if !it.ready {
			open = append(open, it)
		}
	}
	if len(open) == 0 {
		return nil
	}
	now, err := c.current(ctx, open)
	if err != nil {
		return err
	}
	var ops []client.Op
	var changes []*item
	for _, it := range open {
		op, err := c.decide(it, now[it.key])
		if err != nil {
			return err
		}
		if op != nil {
			ops = append(ops, *op)
			changes = append(changes, it)
		}
	}
	return c.commit(ctx, changes, ops)
}

// decide returns the operation for an item, given the key's current entry in Konsul; nil = none.
func (c *copier) decide(it *item, now *client.Entry) (*client.Op, error) {
	var index uint64
	if now != nil {
		index = now.ModifyIndex
	}
	// untouched means that only the copy has written the key since the last pass.
	untouched := (it.last == nil && now == nil) || (it.last != nil && it.last.To == index)
	if it.entry == nil {
		return c.decideGone(it, now, untouched), nil
	}
	equal := now != nil && now.ExpiresIn == 0 && now.Flags == it.entry.Flags && bytes.Equal(now.Value, it.entry.Value)
	if equal {
		// An attempt with an unknown outcome may have written the key, so it counts as copied.
		own := it.tried || (it.last != nil && it.last.Own && untouched)
		if it.tried {
			c.countWrite(it)
		} else {
			c.report.Unchanged++
		}
		it.finish(index, own)
		return nil, nil
	}
	firstPass := !c.last.exists
	overwrite := c.o.OnConflict == client.Overwrite || (c.o.OnConflict == "" && firstPass)
	switch {
	case untouched || overwrite:
		it.overwrites = !untouched && now != nil
		op := client.OpSet(it.key, it.entry.Value).WithFlags(it.entry.Flags).WithCAS(index)
		return &op, nil
	case c.o.OnConflict == client.FailOnConflict:
		return nil, fmt.Errorf("key %q exists already with another value, and --on-conflict is fail", it.key)
	case it.last != nil || c.o.OnConflict == "":
		c.report.Kept.add(it.key, "")
	default:
		c.report.Skipped++
	}
	it.ready = true
	return nil, nil
}

// decideGone is decide for a key that Consul no longer has.
func (c *copier) decideGone(it *item, now *client.Entry, untouched bool) *client.Op {
	switch {
	case now == nil:
		it.ready = true
		it.record = nil
		if it.tried {
			c.report.Deleted++
		}
		return nil
	case it.mayExist:
		it.ready = true
		c.report.Refused.add(it.key,
			"Consul no longer lists it, but cannot confirm its deletion; if it was deleted there, delete it here")
		return nil
	case !untouched:
		// Another client has changed the key, so it stays.
		it.ready = true
		it.record = nil
		c.report.Kept.add(it.key, "deleted in Consul")
		return nil
	}
	op := client.OpDelete(it.key).WithCAS(now.ModifyIndex)
	return &op
}

// finish records that the key is the same in Konsul and in Consul.
func (it *item) finish(index uint64, own bool) {
	it.ready = true
	it.record = &copied{Key: it.key, From: it.entry.ModifyIndex, To: index, Own: own}
	it.entry = nil
}

// commit applies the operations as one transaction. If Konsul refuses it, it is divided until the
// refused key is found.
func (c *copier) commit(ctx context.Context, items []*item, ops []client.Op) error {
	if len(ops) == 0 {
		return nil
	}
	var index uint64
	if !c.o.DryRun {
		for _, it := range items {
			it.tried = true
		}
		result, err := c.to.Txn().Then(ops...).Commit(ctx, client.Message(c.o.Message))
		switch {
		case client.IsCASConflict(err): // any other failed attempt may have written
		case c.report.Before == 0:
			c.report.Before, c.report.Change = c.index, result.Index
		default:
			c.report.Change = 0
		}
		if errors.Is(err, client.ErrBadRequest) || errors.Is(err, client.ErrTooLarge) {
			if half := len(ops) / 2; half > 0 {
				return errors.Join(c.commit(ctx, items[:half], ops[:half]), c.commit(ctx, items[half:], ops[half:]))
			}
			return c.refuse(items[0], err)
		}
		if err != nil {
			return err
		}
		index = result.Index
	}
	for _, it := range items {
		if it.entry == nil {
			it.ready = true
			it.record = nil
			c.report.Deleted++
			continue
		}
		c.countWrite(it)
		it.finish(index, true)
	}
	return nil
}

func (c *copier) countWrite(it *item) {
	c.report.Keys++
	if it.overwrites {
		c.report.Overwritten.add(it.key, "")
	}
}

func (c *copier) refuse(it *item, err error) error {
	var failed *client.Error
	reason := err.Error()
	if errors.As(err, &failed) && failed.Message != "" {
		reason = failed.Message
	}
	c.report.Refused.add(it.key, reason)
	it.ready = true
	it.entry = nil
	return nil
}

// current reads the keys of the items, which are in order, from Konsul. It skips other keys between
// them.
func (c *copier) current(ctx context.Context, items []*item) (map[string]*client.Entry, error) {
	found := make(map[string]*client.Entry, len(items))
	first, last := items[0].key, items[len(items)-1].key
	prefix := first[:common(first, last)]
	after := ""
	for i := 0; i < len(items); {
		after = max(after, before(items[i].key))
		page, err := c.to.ListEntries(ctx, client.ListOptions{
			Prefix:   prefix,
			After:    cursor(after),
			PageSize: len(items) - i + 1,
		})
		if err != nil {
			return nil, err
		}
		c.index = page.Meta.Index
		for j := range page.Entries {
			e := &page.Entries[j]
			for i < len(items) && items[i].key < e.Key {
				i++
			}
			if i < len(items) && items[i].key == e.Key {
				found[e.Key] = e
				i++
			}
			after = e.Key
		}
		if !page.More || len(page.Entries) == 0 {
			break
		}
	}
	return found, nil
}

// before returns a key before the given one, with few or no other keys between them.
func before(key string) string {
	end := len(key) - 1
	if key[end] == 0 {
		return key[:end]
	}
	lower := key[:end] + string([]byte{key[end] - 1, 0xff, 0xff, 0xff, 0xff})
	return lower[:min(len(lower), client.MaxKeyLen)]
}

// cursor returns a key as the cursor of a list. It encodes a key that would otherwise be mistaken
// for an encoded cursor.
func cursor(key string) string {
	const mark = "base64:"
	if strings.HasPrefix(key, mark) {
		return mark + base64.RawURLEncoding.EncodeToString([]byte(key))
	}
	return key
}
