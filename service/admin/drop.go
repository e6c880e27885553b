package admin

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/fair"
	"github.com/neogan74/konsul/internal/persistence/history"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/permission"
	"github.com/neogan74/konsul/service/request"
)

// countTimeout bounds how long counting its changes delays a drop of the history.
const countTimeout = 5 * time.Second

// rollbackLimit ends the message for a drop of a prefix. It holds even if nothing matched.
const rollbackLimit = "; a rollback that includes the prefix now reaches back only to this drop, " +
	"but single changes of other keys can still be undone"

// planDrop authorizes a drop of the history, and describes what it will remove from this node.
//
// A prefix without changes is dropped too. Its old values can still be in the Raft log or on
// another member, for example after an interrupted drop.
func (a *Admin) planDrop(
	ctx context.Context, c *request.Caller, prefix []byte,
) (*raftstore.Drop, *wire.DroppedHistory, error) {
	if err := apierror.CheckPrefix("prefix", prefix); err != nil {
		return nil, nil, err
	}
	v, _, err := a.backend.Read(ctx, c, request.ReadOptions{})
	if err != nil {
		return nil, nil, err
	}
	defer v.Close()
	request.ClearPosition(c)
	// The read may have renewed the caller's identity. The entry must name the one that is checked.
	drop := &raftstore.Drop{Prefix: prefix, By: c.Identity(), StatedName: c.StatedName()}
	if err := request.Check(c, permission.OnAll(acl.Keys, acl.Write).For(prefix)); err != nil {
		return nil, nil, err
	}
	dropped := a.countChanges(fair.NewContext(ctx, c.Tenant()), v, prefix)
	if dropped.Changes == 0 {
		if err := refuseWildcard(v, prefix); err != nil {
			return nil, nil, err
		}
	}
	dropped.Message = describeDrop(dropped, prefix)
	if len(prefix) > 0 {
		dropped.Message += rollbackLimit
	}
	return drop, &dropped, nil
}

// countChanges counts the changes of the keys with a prefix in this node's history. It returns no
// error, because a large or damaged history must not prevent its own removal.
func (a *Admin) countChanges(ctx context.Context, v request.View, prefix []byte) wire.DroppedHistory {
	ctx, cancel := context.WithTimeout(ctx, countTimeout)
	defer cancel()
	var count uint64
	o := history.LogOptions{Prefix: prefix, Since: a.node.History().Start()}
	_, err := v.Log(ctx, o, func(e history.LogEntry) bool {
		if e.BeforeHistory {
			return false
		}
		count++
		return true
	})
	return wire.DroppedHistory{Changes: count, AtLeast: err != nil}
}

// refuseWildcard returns an error for a prefix with a *, unless a key or an earlier drop shows that
// it is part of a name.
func refuseWildcard(v request.View, prefix []byte) error {
	if !bytes.ContainsRune(prefix, '*') {
		return nil
	}
	events, err := v.LogEvents()
	if err != nil {
		return err
	}
	known := slices.ContainsFunc(events, func(e *record.LogEvent) bool { return bytes.Equal(e.Prefix, prefix) })
	err = v.ScanVersions(keys.KVKey(prefix), nil, func([]byte, uint64) error {
		known = true
		return mvcc.ErrStop
	})
	if err != nil || known {
		return err
	}
	return apierror.BadRequest("nothing was dropped: no key begins with %q, and * is not a wildcard; "+
		"use the text with which the keys begin", prefix)
}

func describeDrop(d wire.DroppedHistory, prefix []byte) string {
	changes := fmt.Sprintf("%d changes", d.Changes)
	if d.Changes == 1 {
		changes = "1 change"
	}
	switch {
	case d.AtLeast:
		return "removed at least " + changes + " from the history; the node could not count all"
	case d.Changes > 0:
		return "removed " + changes + " from the history"
	case len(prefix) == 0:
		return "the history had no changes of keys"
	}
	return fmt.Sprintf("nothing matched: the history had no changes of keys that begin with %q; "+
		"check the prefix, unless this repeats an earlier drop", prefix)
}
