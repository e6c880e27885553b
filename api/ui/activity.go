package ui

import (
	"net/http"
	"slices"
	"time"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/service/kv"
)

// Bounds of a page of Activity.
const (
	activityKeys  = 50 // in all changes
	keysPerChange = 5
	changesPerKey = 3 // by one author, so that a busy key does not displace all others
)

// change is the effect of one log entry on the keys that the viewer may read.
type change struct {
	Index   uint64
	Time    time.Time
	By      author
	Message string
	// Keys are the first keys in byte order, and More counts the others.
	Keys []changedKey
	More int
	// Prefix is the longest prefix of all keys, and so the scope of the rollback that undoes them.
	Prefix string
	// InHistory is set if this node has the values before the change.
	InHistory bool
	// Undoable is set if the viewer can undo the change, as far as Keys shows.
	Undoable bool
	// Folded counts the earlier changes of the same key by the same author that the page omits.
	Folded int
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
			all = append(all, change{
				Index: e.Index, Time: e.Time, By: author(e.Author), Message: e.Message,
				Prefix: key, InHistory: !e.BeforeHistory,
			})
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
		refused := slices.ContainsFunc(ch.Keys, func(k changedKey) bool { return !mayWrite(c, k.Name) })
		// A rollback does not bring back a key whose TTL has ended.
		all[i].Undoable = !refused && ch.InHistory && !ch.By.Expiry()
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
	list, err := readActivity(c, prefix, activityKeys)
	if err == nil && list.omits && list.next != "" {
		list, err = readActivity(c, prefix, kv.MaxLogLimit) // to fill the page
	}
	if err != nil {
		return err
	}
	changes := list.changes
	var at any = c.at
	if !c.until.IsZero() {
		at = c.until.UTC().Format(time.RFC3339Nano)
	}
	d := data{"Prefix": prefix, "AsOf": at, "Until": c.until, "Live": c.at == 0 && c.until.IsZero() && c.get("after") == ""}
	d["Routine"] = c.get("routine")
	if list.next != "" {
		d["Older"] = link("/ui/activity", "prefix", quote(prefix), "at", at, "after", list.next,
			"routine", c.get("routine"))
	}
	// An age below a minute has seconds, so such a page is out of date even without a new change.
	if !c.stale && (len(changes) == 0 || time.Since(changes[0].Time) > time.Minute) {
		position, _ := c.Caller().Position()
		d["Shown"] = position.Index
	}
	if list.completeAfter > 0 {
		d["CompleteAfter"] = list.completeAfter
		d["CompleteTime"] = c.ui.svc.KV.TimeOf(list.completeAfter)
	}
	d["Changes"] = changes
	return c.page("activity", "Activity", d)
}

// hidesRoutine reports whether Activity omits counters, locks and keys with a TTL.
func (c *call) hidesRoutine() bool { return c.get("routine") == "" }

// activity is a page of changes.
type activity struct {
	changes []change
	// next is the cursor of the next page; empty = this page is the last.
	next string
	// omits is set if changes were folded, or were later than call.until.
	omits bool
	// completeAfter is the index up to which the page may lack changes; 0 = it lacks none.
	completeAfter uint64
}

// readActivity makes a page from up to limit entries of the log.
func readActivity(c *call, prefix string, limit int) (activity, error) {
	o := kv.LogOptions{Prefix: []byte(prefix), After: c.get("after"), Limit: limit, PerIndex: keysPerChange}
	o.SkipRoutine = c.hidesRoutine()
	if o.After == "" && !c.until.IsZero() {
		o.After = kv.LogCursor(c.afterUntil, nil)
	}
	log, err := c.ui.svc.KV.Log(c.Context(), c.Caller(), c.readOptions(), o)
	if err != nil {
		return activity{}, err
	}
	all := changesOf(c, log)
	// A change that the limit has cut moves to the next page.
	if last := len(all) - 1; last > 0 && log.Next != "" && log.Next != kv.LogCursor(all[last].Index, nil) {
		all = all[:last]
	}
	changes, used := condense(all, prefix, c.until)
	list := activity{changes: changes, omits: len(changes) < used}
	if used < len(all) || log.Next != "" {
		list.next = kv.LogCursor(all[used-1].Index, nil)
	}
	if log.Incomplete && (list.next == "" || all[used-1].Index <= log.Oldest) {
		list.completeAfter = log.Oldest
	}
	return list, nil
}

// condense fills a page from the first used changes. It omits those after until, unless that is
// zero, and folds the changes of busy keys, except for the key that equals the filter.
func condense(all []change, filter string, until time.Time) (page []change, used int) {
	type series struct {
		key string
		by  author
	}
	rows := map[series][]int{} // positions in page
	keys := 0
	for i, ch := range all {
		s := series{ch.Keys[0].Name, ch.By}
		mayFold := ch.Total() == 1 && s.key != filter
		switch {
		case !until.IsZero() && ch.Time.After(until):
		case mayFold && len(rows[s]) == changesPerKey:
			page[rows[s][changesPerKey-1]].Folded++
		case keys+len(ch.Keys) > activityKeys:
			return page, i
		default:
			if mayFold {
				rows[s] = append(rows[s], len(page))
			}
			page = append(page, ch)
			keys += len(ch.Keys)
		}
	}
	return page, len(all)
}

// isIdle reports whether the request refreshes a page that is still current: no key with the prefix
// has changed after the index in the parameter shown. That search skips all older tables.
func isIdle(c *call, prefix string) (bool, error) {
	shown, err := c.number("shown")
	if err != nil || shown == 0 || c.stale {
		return false, err
	}
	o := kv.LogOptions{Prefix: []byte(prefix), Since: wire.Point{Index: shown}, Limit: 1}
	o.SkipRoutine = c.hidesRoutine()
	log, err := c.ui.svc.KV.Log(c.Context(), c.Caller(), c.readOptions(), o)
	return len(log.Changes) == 0 && log.Oldest <= shown, err
}
