package kv

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/request"
)

// ApplyMode has the options that an apply and a copy share.
type ApplyMode struct {
	// From is the state that is compared and copied; zero = the newest. Later writes are kept.
	From wire.Point
	// Prune removes the keys that are not among the items.
	Prune bool
	// Partial writes the other keys if some are conflicts or locked.
	Partial bool
	// DryRun changes nothing.
	DryRun bool
}

// ApplyOptions has the wanted state of a prefix.
type ApplyOptions struct {
	// Prefix must end with a slash, so that pruning "app" cannot remove "apple".
	Prefix []byte
	// Items has at least one key, so that an empty source cannot remove all keys. Each begins with
	// Prefix.
	Items map[string][]byte
	// Flags, if not nil, has the flags of the items; an item that it lacks gets 0.
	Flags map[string]uint64
	// TTLs has the items that expire. An otherwise equal key keeps a TTL that is at least as long.
	TTLs map[string]time.Duration
	ApplyMode

	// The other fields let several calls with one From apply more items than one may have.

	KeyRange
	// Change names the change that the call continues. Unless that is an unfinished change of the
	// caller, a new one begins.
	Change uint64
	// More leaves the change unfinished.
	More bool
}

// Apply gives the keys with a prefix the values of the items. By default it keeps their flags and
// removes their TTLs. It does not write equal or locked keys. It runs as a job. Without Partial, a
// conflict or a locked key prevents all writes. After an error the change may be unfinished, and a
// call with the same index as From completes it. Invalid options change nothing.
//
// A dry run visits the first differences, up to 8 MiB of keys and old values. It needs read
// permission for every key with the prefix; other calls need write permission.
func (k *KV) Apply(
	ctx context.Context, c *request.Caller, o ApplyOptions, visit func(Difference) error,
) (wire.Applied, error) {
	if err := cmp.Or(o.check(), request.Require(c, onPlace(o.Prefix, !o.DryRun))); err != nil {
		return wire.Applied{}, err
	}
	return k.apply(ctx, c, o.Prefix, o.ApplyMode, func(j *rewriteJob, from request.View) error {
		if err := j.continueOwn(o.Change); err != nil {
			return err
		}
		return j.plan(commitOptions{from: from, allOrNothing: !o.Partial, more: o.More}, func(p *planner) error {
			return (&applier{ApplyOptions: o, plan: p, now: k.node.ClusterTime(), preview: preview{visit: visit}}).run()
		})
	})
}

// apply is rewrite for an apply or a copy. run also gets the state that is compared.
func (k *KV) apply(
	ctx context.Context, c *request.Caller, name []byte, m ApplyMode, run func(*rewriteJob, request.View) error,
) (result wire.Applied, err error) {
	err = k.rewrite(ctx, c, name, m.DryRun, func(j *rewriteJob) error {
		from, _, err := request.ReadUnfiltered(ctx, k.backend, c, request.ReadOptions{At: m.From}, nil)
		if err != nil {
			return err
		}
		defer from.Close()
		err = run(j, from)
		result = j.applied(from)
		return err
	})
	return result, err
}

// applied returns the result of an apply or a copy.
func (j *rewriteJob) applied(from request.View) wire.Applied {
	r := &j.report
	return wire.Applied{
		From: from.Index(), Written: r.changes(), Transactions: r.chunks,
		Created: r.created, Updated: r.updated, Deleted: r.deleted, Unchanged: r.unchanged, Withheld: r.withheld,
		Extra: r.extra.count, ExtraKeys: r.extra.names,
		Skipped: r.skipped.count, SkippedKeys: r.skipped.names,
		Conflicts: r.conflicts, ConflictKeys: r.namedConflicts.list,
		Keys: r.named.list, Author: j.caller.Author(), HistoryExcluded: r.historyExcluded,
	}
}

func (o *ApplyOptions) check() error {
	prefix := string(o.Prefix)
	if !strings.HasSuffix(prefix, "/") {
		return apierror.BadRequest("prefix is required, and must end with a slash")
	}
	if len(o.Items) == 0 {
		return apierror.BadRequest("items is missing or empty")
	}
	for key, value := range o.Items {
		switch err := apierror.CheckKey("key", []byte(key)); {
		case err != nil:
			return err
		case !strings.HasPrefix(key, prefix):
			return apierror.BadRequest("the key %.200q does not begin with the prefix", key)
		case key <= string(o.After) || o.isBeyond([]byte(key)):
			return apierror.BadRequest("the key %.200q is not between keys_after and keys_until", key)
		case len(value) > command.MaxValueLen:
			return apierror.TooLarge(fmt.Sprintf("the value of %.200q is", key), command.MaxValueLen)
		}
	}
	for key, ttl := range o.TTLs {
		if ttl < command.MinTTL || ttl > command.MaxTTL {
			return apierror.BadRequest("the TTL of %.200q must be between %v and %v",
				key, command.MinTTL, command.MaxTTL)
		}
	}
	return nil
}

// KeyRange limits a call to the keys above After and up to Until; empty = no limit.
type KeyRange struct{ After, Until []byte }

func (r KeyRange) isBeyond(key []byte) bool {
	return len(r.Until) > 0 && bytes.Compare(key, r.Until) > 0
}

// each is comparison.each for the range.
func (r KeyRange) each(ctx context.Context, c comparison, visit func(key []byte, untouched bool) error) error {
	err := c.each(ctx, r.After, func(key []byte, untouched bool) error {
		if r.isBeyond(key) {
			return ErrStop
		}
		return visit(key, untouched)
	})
	if errors.Is(err, ErrStop) {
		return nil
	}
	return err
}

// itemSet is the keySet of the items of an apply.
type itemSet map[string][]byte

func (s itemSet) batchAfter(key []byte) (batch []keyVersion, _ error) {
	for name := range s {
		if name > string(key) {
			batch = append(batch, keyVersion{key: []byte(name)})
		}
	}
	slices.SortFunc(batch, func(a, b keyVersion) int { return bytes.Compare(a.key, b.key) })
	return batch, nil
}

func (s itemSet) get(key []byte) (item *record.KV, _ error) {
	if value, ok := s[string(key)]; ok {
		item = &record.KV{Value: value}
	}
	return item, nil
}

// applier is the state of one Apply.
type applier struct {
	ApplyOptions
	plan    *planner
	now     int64 // cluster time
	preview preview
}

// preview passes on the first differences of a dry run.
type preview struct {
	visit      func(Difference) error
	keys, size int
}

func (p *preview) add(dryRun bool, d Difference, size int) error {
	if !dryRun || p.keys >= wire.MaxPlanKeys || p.size >= maxPage {
		return nil
	}
	p.keys++
	p.size += size
	return p.visit(d)
}

func (a *applier) run() error {
	states := comparison{storedKeys{a.plan.commit.from, a.Prefix}, itemSet(a.Items)}
	if err := a.each(a.plan.ctx, states, a.applyKey); err != nil {
		return err
	}
	return a.plan.findLateChanges(a.Prefix, a.KeyRange, a.Prune, a.readItem)
}

// readItem compares a key of a view with its item, and adds the item's flags and deadline.
func (a *applier) readItem(v request.View, key []byte) (Difference, error) {
	d, err := comparison{storedKeys{v, a.Prefix}, itemSet(a.Items)}.read(key)
	if err != nil || d.After == nil {
		return d, err
	}
	d.After.Flags = d.Before.GetFlags()
	if a.Flags != nil {
		d.After.Flags = a.Flags[string(key)]
	}
	ttl, expires := a.TTLs[string(key)]
	if !expires {
		return d, nil
	}
	// The TTL counts from the key's last write, or each repetition would write the key again. If
	// the history lacks that write, the TTL counts from now, so that the key does not expire early.
	var written *record.Annotation
	if d.Before.GetDeadline() != 0 {
		written, err = v.Annotation(d.Before.ModifyIndex)
	}
	d.After.Deadline = cmp.Or(written.GetClusterTime(), a.now) + int64(ttl)
	return d, err
}

func (a *applier) applyKey(key []byte, _ bool) error {
	if _, isItem := a.Items[string(key)]; !isItem && !a.Prune {
		a.plan.report.extra.add(key)
		return nil
	}
	d, err := a.readItem(a.plan.commit.from, key)
	if err != nil || !a.plan.needsWrite(d) {
		return err
	}
	if d.After.GetDeadline() != 0 {
		d.After.Deadline = 1 // an earlier attempt has written the item, whatever deadline it got
	}
	if err := a.preview.add(a.DryRun, d, len(key)+len(d.Before.GetValue())); err != nil {
		return err
	}
	return a.plan.add(d, a.TTLs[string(key)])
}

// findLateChanges counts the keys that were as wanted in the compared state, and are not now. They
// need no write, so no condition can fail for them. A change after this search has the same effect
// as one after the apply.
//
// name is a folder or a key. read compares a key of a view with what is wanted. A key that is not
// wanted matters only with prunes.
func (p *planner) findLateChanges(
	name []byte, within KeyRange, prunes bool, read func(request.View, []byte) (Difference, error),
) error {
	newest, err := p.writer.View()
	if err != nil {
		return err
	}
	defer newest.Close()
	states := comparison{keysAt(p.commit.from, name), keysAt(newest, name)}
	return within.each(p.ctx, states, func(key []byte, untouched bool) error {
		if untouched {
			return nil
		}
		then, err := read(p.commit.from, key)
		if err != nil || (then.After == nil && !prunes) || !Satisfies(then.Before, then.After) {
			return err
		}
		now, err := read(newest, key)
		if err != nil || Satisfies(now.Before, now.After) {
			return err
		}
		if then.Before != nil {
			p.report.unchanged--
		}
		return p.report.addConflict(p.ctx, newest, Difference{Key: key, Before: then.Before, After: now.Before}, "")
	})
}
