package kv

import (
	"bytes"
	"cmp"
	"context"
	"slices"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/permission"
	"github.com/neogan74/konsul/service/request"
)

// CopyOptions describe a copy or a move.
type CopyOptions struct {
	// Source and Destination are two folders, which end with a slash, or two keys.
	Source, Destination []byte
	// Move also deletes the keys of the source.
	Move bool
	ApplyMode
}

// Copy is Apply with the stored keys of the source as its items. The copies get their flags and the
// rest of their TTLs, but no locks. The error is key_not_found if the source has no key.
//
// The caller needs read permission for the whole source, and write permission to move it. Hidden
// keys would otherwise be missing from the copy, and Prune would delete their counterparts.
//
// A key that is excluded from the history must have a copy that is excluded too. Otherwise the
// history would keep a secret, and the partial undo of a move would delete its only value.
func (k *KV) Copy(
	ctx context.Context, c *request.Caller, o CopyOptions, visit func(Difference) error,
) (result wire.Applied, err error) {
	if err := o.check(); err != nil {
		return result, err
	}
	c.AddSubject(o.Source)
	errSource := request.Check(c, onPlace(o.Source, o.Move && !o.DryRun))
	if err := cmp.Or(errSource, request.Require(c, onPlace(o.Destination, !o.DryRun))); err != nil {
		return result, err
	}
	return k.apply(ctx, c, o.Destination, o.ApplyMode, func(j *rewriteJob, from request.View) error {
		if err := o.checkSource(j.ctx, from, k.node.History().IsShortLived); err != nil {
			return err
		}
		return j.plan(commitOptions{from: from, allOrNothing: !o.Partial, moves: o.Move}, func(p *planner) error {
			return (&copier{CopyOptions: o, planner: p, preview: preview{visit: visit}}).run()
		})
	})
}

func (o *CopyOptions) check() error {
	source, destination := o.Source, o.Destination
	switch err := cmp.Or(apierror.CheckKey("source", source), apierror.CheckKey("destination", destination)); {
	case err != nil:
		return err
	case isFolder(source) != isFolder(destination):
		return apierror.BadRequest("source and destination must be two folders, which end with a slash, or two keys")
	case bytes.Equal(source, destination):
		return apierror.BadRequest("source and destination are the same")
	case isFolder(source) && (bytes.HasPrefix(source, destination) || bytes.HasPrefix(destination, source)):
		return apierror.BadRequest("one folder contains the other; take two steps, through a folder outside of both")
	case o.Prune && o.Move: // after an interruption it would delete the keys that have been moved
		return apierror.BadRequest("a move cannot prune; copy with prune, and then move")
	case o.Prune && !isFolder(source):
		return apierror.BadRequest("prune needs two folders, which end with a slash")
	}
	return nil
}

// checkSource returns an error if the source has no key, or one that cannot have its copy.
func (o *CopyOptions) checkSource(ctx context.Context, v request.View, isExcluded func(key []byte) bool) error {
	missing := "the source %.200q is no key; the name of a folder ends with a slash"
	if isFolder(o.Source) {
		missing = "the source %.200q has no keys"
	}
	var result error = apierror.New("key_not_found", missing, o.Source)
	err := comparison{o.copies(v), itemSet{}}.each(ctx, nil, func(key []byte, _ bool) error {
		result = nil
		if len(key) > command.MaxKeyLen {
			return apierror.BadRequest("the key %.200q would have %d bytes, and at most %d are allowed",
				key, len(key), command.MaxKeyLen)
		}
		if original := o.copies(v).storedName(key); isExcluded(original) && !isExcluded(key) {
			return apierror.BadRequest("the key %.200q keeps no history, but its copy %.200q would: "+
				"choose a destination in persistence.history_exclude, or write the value yourself", original, key)
		}
		return nil
	})
	return cmp.Or(err, result)
}

// copies returns the keys of the source, with their names in the destination.
func (o *CopyOptions) copies(v request.View) place { return place{v, o.Source, o.Destination} }

func isFolder(name []byte) bool { return bytes.HasSuffix(name, []byte("/")) }

// onPlace returns the permission to read or to write a whole folder, or a key.
func onPlace(name []byte, write bool) permission.Permission {
	level := acl.Read
	if write {
		level = acl.Write
	}
	if isFolder(name) {
		return permission.OnAll(acl.Keys, level).For(name)
	}
	return permission.OnNamed(acl.Keys, level).For(name)
}

// keysAt returns the keys of a folder, or one key.
func keysAt(v request.View, name []byte) keySet {
	if isFolder(name) {
		return storedKeys{v, name}
	}
	return place{v, name, name}
}

// place is the keySet of a folder or of one key. It presents the name stored as shown.
type place struct {
	view          request.View
	stored, shown []byte
}

func (p place) storedName(key []byte) []byte {
	return slices.Concat(p.stored, bytes.TrimPrefix(key, p.shown))
}

func (p place) batchAfter(key []byte) ([]keyVersion, error) {
	if !isFolder(p.stored) {
		stored, err := p.get(p.shown)
		if key != nil || stored == nil {
			return nil, err
		}
		return []keyVersion{{p.shown, stored.ModifyIndex}}, nil
	}
	if key != nil {
		key = p.storedName(key)
	}
	batch, err := storedKeys{p.view, p.stored}.batchAfter(key)
	for i := range batch {
		batch[i].key = slices.Concat(p.shown, batch[i].key[len(p.stored):])
	}
	return batch, err
}

func (p place) get(key []byte) (*record.KV, error) {
	return request.OptionalKV(p.view, p.storedName(key))
}

// copier is the state of one pass of a Copy.
type copier struct {
	CopyOptions
	*planner
	preview preview
}

func (c *copier) run() error {
	from := c.commit.from
	states := comparison{keysAt(from, c.Destination), c.copies(from)}
	switch err := states.each(c.ctx, nil, c.copyKey); {
	case err != nil:
		return err
	case c.Move: // it writes each key, so only a new one can escape it
		return c.findLateChanges(c.Source, KeyRange{}, true, readDeletion)
	}
	return c.findLateChanges(c.Destination, KeyRange{}, c.Prune, c.readCopy)
}

// readCopy compares a key of a view with its original.
func (c *copier) readCopy(v request.View, key []byte) (Difference, error) {
	return comparison{storedKeys{view: v}, c.copies(c.commit.from)}.read(key)
}

func readDeletion(v request.View, key []byte) (Difference, error) {
	return comparison{storedKeys{view: v}, itemSet{}}.read(key)
}

func (c *copier) copyKey(key []byte, _ bool) error {
	d, err := c.readCopy(c.commit.from, key)
	if err != nil {
		return err
	}
	if d.After == nil && !c.Prune {
		if !c.Move {
			c.report.extra.add(key)
		}
		return nil
	}
	original := Difference{Key: c.copies(nil).storedName(key), Before: d.After}
	// The committer checks the token again for each chunk, but only for the keys that it writes.
	if err := request.Check(c.caller, permission.OnNamed(acl.Keys, acl.Read).For(original.Key)); err != nil {
		return err
	}
	if c.Move && (c.skipsLocked(d) || c.skipsLocked(original)) {
		return nil
	}
	if !c.Move && !c.needsWrite(d) {
		return nil
	}
	if gone, err := c.hasExpiredSince(original); err != nil || (gone && d.Before == nil) {
		return err // both sides lack the key, so nothing differs
	}
	ttl, lasts, err := c.remainingTTL(original.reversed(), c.commit.from)
	if err != nil || !lasts {
		return err
	}
	if err := c.preview.add(c.DryRun, d, d.size()); err != nil {
		return err
	}
	c.report.historyExcluded = c.report.historyExcluded || c.node.History().IsShortLived(key)
	if !c.Move {
		return c.add(d, ttl)
	}
	return cmp.Or(c.preview.add(c.DryRun, original, original.size()), c.addMove(d, ttl, original))
}

// hasExpiredSince reports whether the TTL of an original has ended without a renewal.
func (c *copier) hasExpiredSince(original Difference) (bool, error) {
	isDue := func(kv *record.KV) bool { return kv.GetDeadline() != 0 && kv.Deadline <= c.node.ClusterTime() }
	if !isDue(original.Before) {
		return false, nil
	}
	newest, err := c.newest()
	if err != nil {
		return false, err
	}
	now, err := request.OptionalKV(newest, original.Key)
	return now == nil || isDue(now), err
}
