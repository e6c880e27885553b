package ui

import (
	"net/http"
	"time"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/service/kv"
	"github.com/neogan74/konsul/api/service/permission"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/security/acl"
)

// A page of Activity names at most activityKeys keys, and keysPerChange of one change.
const (
	activityKeys  = 50
	keysPerChange = 5
)

// change is the effect of one log entry on the keys that the viewer may read.
type change struct {
	Index uint64
	Time  time.Time
	By    author
	// Keys are the first keys in byte order, and More counts the others.
	Keys []changedKey
	More int
	// Prefix is the longest prefix of all keys, and so the scope of the rollback that undoes them.
	Prefix string
	// InHistory is set if this node has the state before the change.
	InHistory bool
	// Undoable is set if the viewer can undo the change.
	Undoable bool
}

// changedKey is one key of a change. Only the page of a change sets Diff and Undo.
type changedKey struct {
	Name, Kind string
	Diff       []line
	Undo       undoEffect
}

// Total returns the number of keys.
func (ch change) Total() int { return len(ch.Keys) + ch.More }

// changesOf groups a log by index.
func changesOf(c *call, log kv.Log) (all []change) {
	for i, e := range log.Changes {
		key := string(e.Key)
		if i == 0 || e.Index != log.Changes[i-1].Index {
			all = append(all, change{Index: e.Index, Time: e.Time, By: c.author(e.Author), Prefix: key, InHistory: e.Index > log.Oldest})
		}
		ch := &all[len(all)-1]
		ch.Keys = append(ch.Keys, changedKey{Name: key, Kind: e.Kind})
		ch.Prefix = commonPrefix(ch.Prefix, key)
		if e.Omitted > 0 {
			ch.More = e.Omitted
			ch.Prefix = commonPrefix(ch.Prefix, string(e.LastOmitted))
		}
	}
	for i, ch := range all {
		allowed := c.Caller().Allows(permission.OnAll(acl.Keys, acl.Write).For([]byte(ch.Prefix)))
		// A rollback does not bring back a key whose TTL has ended.
		all[i].Undoable = allowed && ch.InHistory && !ch.By.Expiry
	}
	return all
}

func commonPrefix(a, b string) string {
	n := 0
	for n < min(len(a), len(b)) && a[n] == b[n] {
		n++
	}
	return a[:n]
}

// activityPage lists the newest changes, without values.
func activityPage(c *call) error {
	prefix := unquote(c.get("prefix"))
	switch idle, err := isIdle(c, prefix); {
	case err != nil:
		return err
	case idle:
		return c.Send(http.StatusNoContent, api.Text, nil)
	}
	o := kv.LogOptions{Prefix: []byte(prefix), After: c.get("after"), Limit: activityKeys, PerIndex: keysPerChange}
	log, err := c.ui.svc.KV.Log(c.Context(), c.Caller(), c.readOptions(), o)
	if err != nil {
		return err
	}
	changes := changesOf(c, log)
	d := data{"Prefix": prefix, "Live": c.at == 0 && o.After == ""}
	if log.Next != "" {
		last := len(changes) - 1
		// A change that the end of the page has cut moves to the next page.
		if last > 0 && log.Next != kv.LogCursor(changes[last].Index, nil) {
			last--
		}
		changes = changes[:last+1]
		d["Older"] = link("/ui/activity", "prefix", quote(prefix), "at", c.at, "after", kv.LogCursor(changes[last].Index, nil))
	}
	// An age below a minute has seconds, so such a page is out of date even without a new change.
	if !c.stale && (len(changes) == 0 || time.Since(changes[0].Time) > time.Minute) {
		position, _ := c.Caller().Position()
		d["Shown"] = position.Index
	}
	d["Changes"] = changes
	return c.page("activity", "Activity", d)
}

// isIdle reports whether the request refreshes a page that is still current: no key with the prefix
// has changed after the index in the parameter shown. That search skips all older tables.
func isIdle(c *call, prefix string) (bool, error) {
	shown, err := c.number("shown")
	if err != nil || shown == 0 || c.stale {
		return false, err
	}
	o := kv.LogOptions{Prefix: []byte(prefix), Since: wire.Point{Index: shown}, Limit: 1}
	log, err := c.ui.svc.KV.Log(c.Context(), c.Caller(), c.readOptions(), o)
	return len(log.Changes) == 0 && log.Oldest <= shown, err
}
