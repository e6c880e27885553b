package kv

import (
	"bytes"
	"context"
	"errors"
	"slices"

	"github.com/neogan74/konsul/internal/persistence/history"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/service/permission"
	"github.com/neogan74/konsul/service/request"
)

// storedChange is a change in the history, with all its parts. Its views are not filtered, because
// a key would seem deleted if a policy hid it between two reads.
type storedChange struct {
	history.Parts
	// requested is the state at the index by which the caller has named the change, or at the
	// newest part if the history no longer has that state.
	requested request.View
	// parts has one element for each of Indexes.
	parts []part
}

// part has the states before and after one entry of a change.
type part struct{ before, after request.View }

func (p part) read(key []byte) (Difference, error) {
	return comparison{storedKeys{view: p.before}, storedKeys{view: p.after}}.read(key)
}

// openChange opens the change that read selects. newest opens the state up to which it has parts.
func (k *KV) openChange(
	ctx context.Context, c *request.Caller, read request.ReadOptions, newest func() (request.View, error),
) (*storedChange, error) {
	s := new(storedChange)
	var missing error
	s.requested, _, missing = request.ReadUnfiltered(ctx, k.backend, c, read, nil)
	index := read.At.Index
	switch {
	case missing == nil:
		index = s.requested.Index()
	case !errors.Is(missing, ErrCompacted):
		return nil, missing
	}
	err := s.openParts(ctx, k.node, index, missing, newest)
	if err != nil {
		s.close()
		return nil, err
	}
	return s, nil
}

// openParts opens the parts of the change with an index. missing is the error of requested, which
// does not matter if later parts remain.
func (s *storedChange) openParts(
	ctx context.Context, node Node, index uint64, missing error, newest func() (request.View, error),
) error {
	v, err := newest()
	if err != nil {
		return err
	}
	defer v.Close()
	s.Parts, err = v.Parts(ctx, index)
	if err == nil && missing != nil {
		if !s.Large {
			return missing
		}
		s.requested, err = node.ViewAt(s.last())
	}
	if err != nil {
		return err
	}
	for _, index := range s.Indexes {
		before, err := node.ViewAt(index - 1) // fails if a restore has replaced the data since
		if err != nil {
			return err
		}
		after, err := node.ViewAt(index)
		if err != nil {
			before.Close()
			return err
		}
		s.parts = append(s.parts, part{before, after})
	}
	return nil
}

func (s *storedChange) close() {
	if s.requested != nil {
		s.requested.Close()
	}
	for _, p := range s.parts {
		p.before.Close()
		p.after.Close()
	}
}

// last returns the index of the newest part.
func (s *storedChange) last() uint64 { return slices.Max(append([]uint64{s.Name}, s.Indexes...)) }

// each visits the keys of all parts, the newest part first. The error is a CompactedError if the
// history has lost some, unless acceptsLoss is set. ErrStop ends only the current part.
func (s *storedChange) each(ctx context.Context, acceptsLoss bool, visit func(part, history.KeyChange) error) error {
	if s.Lost != nil && !acceptsLoss {
		return s.Lost
	}
	for _, p := range slices.Backward(s.parts) {
		var visitErr error
		err := p.after.Changed(ctx, history.EntryOptions{Partial: acceptsLoss}, func(c history.KeyChange) error {
			visitErr = visit(p, c)
			return visitErr
		})
		partIsLost := visitErr == nil && errors.Is(err, ErrCompacted)
		if err != nil && !errors.Is(err, ErrStop) && (!partIsLost || !acceptsLoss || !s.Large) {
			return err
		}
	}
	return nil
}

// partsOf returns the newest part that has changed each of the sorted keys; zero if none has.
func (s *storedChange) partsOf(ctx context.Context, keys [][]byte) ([]part, error) {
	found := make([]part, len(keys))
	if !s.Large {
		for i, key := range keys {
			d, err := s.parts[0].read(key)
			if err != nil {
				return nil, err
			}
			if d.Before.GetModifyIndex() != d.After.GetModifyIndex() {
				found[i] = s.parts[0]
			}
		}
		return found, nil
	}
	note := func(p part, c history.KeyChange) error {
		i, isNamed := slices.BinarySearchFunc(keys, c.Key, bytes.Compare)
		if isNamed && found[i].after == nil {
			found[i] = p
		}
		return nil
	}
	lost := s.each(ctx, false, note)
	if !errors.Is(lost, ErrCompacted) {
		return found, lost
	}
	if err := s.each(ctx, true, note); err != nil {
		return nil, err
	}
	if slices.ContainsFunc(found, func(p part) bool { return p.after == nil }) {
		return nil, lost
	}
	return found, nil
}

// changeSurvey says which of the four kinds of keys in undo.go a change has for one caller.
type changeSurvey struct {
	// readable is set if the caller may read at least one key, and hidden if it may not read one.
	readable, hidden bool
	// readOnly is a key that the caller may read but not write; nil if there is none.
	readOnly []byte
	// lost is a CompactedError if the history has only some of the keys.
	lost error
}

func (s changeSurvey) isIncomplete() bool { return s.hidden || s.lost != nil }

// survey finds the kinds of keys in the change.
func (s *storedChange) survey(ctx context.Context, c *request.Caller) (found changeSurvey, err error) {
	writesAll := c.Allows(permission.OnAll(acl.Keys, acl.Write))
	visit := func(_ part, change history.KeyChange) error {
		key := change.Key
		if !allows(c, acl.Read, key) {
			found.hidden = true
			return nil
		}
		found.readable = true
		if writesAll {
			return ErrStop // no key can be hidden or read-only
		}
		if !allows(c, acl.Write, key) {
			found.readOnly = key
		}
		return nil
	}
	err = s.each(ctx, false, visit)
	if errors.Is(err, ErrCompacted) { // examine the keys that remain
		found.lost = err
		err = s.each(ctx, true, visit)
	}
	return found, err
}

func allows(c *request.Caller, level acl.Level, key []byte) bool {
	return c.Allows(permission.OnNamed(acl.Keys, level).For(key))
}
