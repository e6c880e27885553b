package ui

import (
	"cmp"
	"errors"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/kv"
)

// activityChanges is the number of changes on a page of Activity.
const activityChanges = 50

// change is the effect of one change, with all its parts, on the keys that the viewer may read.
type change struct {
	// Index names the change, and Newest is the index of the part that has the first of Keys.
	// Links use Newest, because the history loses the oldest parts first.
	Index, Newest uint64
	Time          time.Time
	By            author
	Message       string
	Undoes        uint64
	// Unfinished is as in kv.LogEntry.
	Unfinished bool
	// Independent is as in kv.LogEntry. The viewer then selects the keys of an undo.
	Independent bool
	// Event describes a restore, a recovery or a drop of the history. Such a change has no keys.
	Event string
	// Keys are the first keys in the order of kv.Log, and More counts the others.
	Keys []changedKey
	More int
	// Uncounted is set if More may be too low.
	Uncounted bool
	// InHistory is set if this node has the values before the change.
	InHistory bool
	// Undoable is set if the viewer can undo the change, as far as Keys shows.
	Undoable bool
}

// changedKey is one key of a change. Only the page of a change sets Diff and Undo.
type changedKey struct {
	Name, Kind string
	// Index is that of the part that has written the key.
	Index uint64
	Diff  []line
	Undo  undoEffect
	// ReadOnly is set if the viewer may not write the key.
	ReadOnly bool
}

// Total returns the number of keys.
func (ch change) Total() int { return len(ch.Keys) + ch.More }

// mayUndo reports whether the viewer may write all of Keys, or one if the undo selects its keys.
func (ch change) mayUndo() bool {
	if ch.Independent {
		return slices.ContainsFunc(ch.Keys, func(k changedKey) bool { return !k.ReadOnly })
	}
	return !slices.ContainsFunc(ch.Keys, func(k changedKey) bool { return k.ReadOnly })
}

// changesOf converts a log for the templates.
func changesOf(c *call, log kv.Log) (all []change) {
	for i, e := range log.Changes {
		if i == 0 || e.Name() != log.Changes[i-1].Name() {
			all = append(all, change{
				Index: e.Name(), Newest: e.Index, Time: e.Time, By: author(e.Author), Message: e.Message,
				Undoes: e.Undoes, Unfinished: e.Unfinished, InHistory: !e.BeforeHistory, Independent: e.Independent,
			})
		}
		ch := &all[len(all)-1]
		name := string(e.Key)
		ch.Keys = append(ch.Keys, changedKey{Name: name, Kind: e.Kind, Index: e.Index, ReadOnly: !mayWrite(c, name)})
		ch.More, ch.Uncounted = e.Omitted, e.Uncounted
	}
	for i, ch := range all {
		// An undo does not bring back a key whose TTL has ended.
		all[i].Undoable = ch.mayUndo() && ch.InHistory && !ch.By.Expiry()
	}
	return all
}

// withEvents merges events into changes, the newest first.
func withEvents(changes []change, events []wire.LogEvent) []change {
	for _, e := range events {
		changes = append(changes, change{
			Index: e.Index, Newest: e.Index, Time: e.Time, By: author(e.Author), Event: e.Summary(),
		})
	}
	slices.SortStableFunc(changes, func(a, b change) int { return cmp.Compare(b.Newest, a.Newest) })
	return changes
}

// activityPage lists the newest changes, without values.
func activityPage(c *call) error {
	o := activityOptions(c)
	switch idle, err := isIdle(c, o); {
	case err != nil:
		return err
	case idle:
		return c.Send(http.StatusNoContent, api.Text, nil)
	}
	log, err := c.ui.svc.KV.Log(c.Context(), c.Caller(), c.readOptions(), o)
	if err != nil {
		return err
	}
	changes := withEvents(changesOf(c, log), log.Events)
	var at any = c.at
	if !c.until.IsZero() {
		at = c.until.UTC().Format(time.RFC3339Nano)
	}
	d := data{
		"Prefix": string(o.Prefix), "Author": o.Author, "All": c.get("all"), "Older": log.Next,
		"AsOf": at, "Until": c.until, "Live": c.at == 0 && o.After == "",
	}
	// An age below a minute has seconds, so such a page is out of date even without a new change.
	if !c.stale && (len(changes) == 0 || time.Since(changes[0].Time) > time.Minute) {
		position, _ := c.Caller().Position()
		d["Shown"] = position.Index
	}
	if len(log.Noise) > 0 {
		d["Noise"] = wire.DescribeNoise(log.Noise, func(name string) string { return quote(excerpt(name)) })
	}
	if log.Incomplete {
		d["CompleteAfter"] = log.Oldest
		d["CompleteTime"] = log.OldestTime
		d["Gap"] = wire.DescribeGap(log.Oldest, log.Events)
	}
	d["Changes"] = changes
	return c.page("activity", "Activity", d)
}

func activityOptions(c *call) kv.LogOptions {
	o := kv.LogOptions{
		Prefix: []byte(unquote(c.get("prefix"))), Author: strings.TrimSpace(c.get("author")),
		Until: c.until, After: c.get("after"),
		Limit: activityChanges, PerIndex: kv.KeysPerChange, HideNoise: c.get("all") == "",
	}
	if o.After == "" && !c.until.IsZero() {
		o.After = kv.LogCursor(c.afterUntil, nil)
	}
	return o
}

// isIdle reports whether the request refreshes a page that is still current: o selects no change
// after the index in the parameter shown. That search skips all older tables.
func isIdle(c *call, o kv.LogOptions) (bool, error) {
	shown, err := c.number("shown")
	if err != nil || shown == 0 || c.stale {
		return false, err
	}
	o.Since = wire.Point{Index: shown}
	o.Limit = 1
	log, err := c.ui.svc.KV.Log(c.Context(), c.Caller(), c.readOptions(), o)
	if e, ok := errors.AsType[*apierror.Error](err); ok && e.NewestIndex != nil {
		return false, nil // the page shows a cluster that has been replaced
	}
	return len(log.Changes) == 0 && len(log.Events) == 0 && log.Next == "" && log.Oldest <= shown, err
}
