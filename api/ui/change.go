package ui

import (
	"errors"
	"fmt"
	"net/http"
	"slices"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/service/admission"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/kv"
)

// changeKeys is the number of keys on the page of a change. Each can have a diff.
const changeKeys = 20

// changeIndex returns the index of the requested change. The first entry of a cluster is its
// configuration, so each change has an index before it.
func (c *call) changeIndex() (uint64, error) {
	index, err := c.number("index")
	if err != nil || index < 2 {
		return 0, apierror.BadRequest("index must be that of a change: choose one in Activity")
	}
	return index, nil
}

// changePage shows one change, whatever filter or part has led to it, and what its undo would do.
// It has values only with the parameter values.
func changePage(c *call) error {
	index, err := c.changeIndex()
	if err != nil {
		return err
	}
	if err := c.Ticket().Take(admission.Planned, maxForm); err != nil { // three versions of a key
		return err
	}
	o := kv.LogOptions{Change: index, After: c.get("after"), Limit: changeKeys}
	isFirstPage := o.After == ""
	if isFirstPage {
		o.PerIndex = changeKeys // the undo needs the number of all keys
	}
	log, err := readChange(c, o)
	if err != nil {
		return c.ui.svc.KV.ExplainMissingChange(c.Context(), c.Caller(), index, err)
	}
	ch := changesOf(c, log)[0]
	if slices.Contains(log.Parts, ch.Index) { // otherwise the history may have lost the first part
		index = ch.Index
	}
	values := c.get("values")
	if err := ch.compare(c, values != ""); err != nil {
		return err
	}
	d := data{"Change": ch, "Index": index, "Values": values, "After": o.After}
	if isFirstPage {
		incomplete, err := c.ui.svc.KV.NeedsPartialUndo(c.Context(), c.Caller(), c.readAt(index))
		if err != nil {
			return err
		}
		d["Incomplete"] = incomplete
	}
	d["Command"] = wire.UndoCommand(index, "")
	d["OffersMerge"] = ch.More > 0 || slices.ContainsFunc(ch.Keys, func(k changedKey) bool { return k.Undo.Mergeable })
	d["HasEffect"] = ch.More > 0 || slices.ContainsFunc(ch.Keys, func(k changedKey) bool { return k.Undo.Writes })
	if ch.More > 0 || log.Next != "" {
		last := log.Changes[len(log.Changes)-1]
		after := kv.LogCursor(last.Index, last.Key)
		d["MoreKeys"] = link("activity/change", "index", index, "values", values, "after", after)
	}
	return c.page("change", fmt.Sprint("Change at index ", ch.Index), d)
}

// readChange returns a page of o.Change that is not empty. It reads the newest state, which has all
// parts.
func readChange(c *call, o kv.LogOptions) (kv.Log, error) {
	// Before the history, the log would search all keys for their last writes.
	v, _, err := c.ui.svc.Read(c.Context(), c.Caller(), c.readAt(o.Change))
	if err != nil {
		return kv.Log{}, err
	}
	v.Close()
	log, err := c.ui.svc.KV.Log(c.Context(), c.Caller(), c.readAt(0), o)
	if err == nil && len(log.Changes) == 0 {
		err = apierror.New("not_found", "index %d has changed no key that the token may read", o.Change)
	}
	return log, err
}

// compare sets Undo of each key, and Diff if values is set.
func (ch change) compare(c *call, values bool) error {
	views := map[uint64]service.View{} // by index; 0 = the newest
	defer func() {
		for _, v := range views {
			v.Close()
		}
	}()
	for i := range ch.Keys {
		key := &ch.Keys[i]
		var versions [3]*record.KV
		for j, index := range [...]uint64{key.Index - 1, key.Index, 0} {
			if _, isOpen := views[index]; !isOpen {
				v, _, err := c.ui.svc.Read(c.Context(), c.Caller(), c.readAt(index))
				if err != nil {
					return err
				}
				views[index] = v
			}
			version, err := views[index].KV([]byte(key.Name))
			if err != nil && !errors.Is(err, kv.ErrKeyNotFound) {
				return err
			}
			versions[j] = version
		}
		before, after, now := versions[0], versions[1], versions[2]
		last, err := views[0].Annotation(max(now.GetModifyIndex(), key.Index))
		if err != nil {
			return err
		}
		key.Undo = undoEffectOf(before, after, now, last.GetUndoes() == ch.Index)
		if key.Undo.Writes && now.GetModifyIndex() != after.GetModifyIndex() {
			key.Undo.Text += " It was written again with the same value" + changedBy(now) + "."
		}
		if values {
			key.Diff = diffVersions(before, after, len(ch.Keys), diffLink(key.Name, key.Index-1, key.Index))
		}
	}
	return nil
}

// undoEffect predicts what an undo does to a key. KV.Undo decides again when it writes.
type undoEffect struct {
	Text string
	// Writes is set if the undo changes the key, and Kept if it leaves a key that differs.
	Writes, Kept bool
	// Mergeable is set if a merge may revert a key that is otherwise kept.
	Mergeable bool
}

// undoEffectOf takes the versions of a key before a change, after it, and now; nil = missing.
// undone says that an undo of the change has written now.
func undoEffectOf(before, after, now *record.KV, undone bool) undoEffect {
	versions := kv.Versions{Before: before, After: after, Now: now}
	switch {
	case kv.Satisfies(now, before) && now.GetDeadline() > before.GetDeadline():
		return undoEffect{Text: "It is as before this change, but expires later. An undo keeps it as it is."}
	case kv.Satisfies(now, before):
		return undoEffect{Text: "It is as before this change."}
	case versions.NeedsMerge() && versions.CheckMergeable() == nil:
		return mergeEffectOf(versions, undone)
	case now.GetModifyIndex() != after.GetModifyIndex() && !kv.ChangedBack(kv.Difference{Before: after, After: now}):
		return undoEffect{Text: "It has changed since" + changedBy(now) + ". An undo keeps it as it is.", Kept: true}
	case now.GetSession() != "":
		return undoEffect{Text: "A session holds it. An undo keeps it as it is.", Kept: true}
	case before == nil:
		return undoEffect{Text: "An undo deletes it.", Writes: true}
	case before.Deadline != 0 || before.Session != "":
		return undoEffect{
			Text:   "An undo restores the previous value, unless its TTL has ended or it was to end with a session.",
			Writes: true,
		}
	}
	return undoEffect{Text: "An undo restores the previous value.", Writes: true}
}

// changedBy names the author of a key's last change, if its record has one.
func changedBy(now *record.KV) string {
	if now.GetAuthor() == "" {
		return ""
	}
	return ", last by " + now.Author
}

// undoChange reverts one change. It needs no idempotency key: it writes only keys that are as
// that index left them, so a second attempt only writes the keys that the first did not reach.
func undoChange(c *call) error {
	index, err := c.changeIndex()
	if err != nil {
		return err
	}
	o := kv.UndoOptions{Index: index, Partial: c.get("partial") != ""}
	for _, name := range c.params["key"] {
		o.Keys = append(o.Keys, []byte(unquote(name)))
	}
	o.Merge, err = readMerge(c)
	if err != nil {
		return err
	}
	if o.Merge != nil && c.get("reviewed") != mergeDigest(o) {
		return reviewMerge(c, o)
	}
	result, err := c.ui.svc.KV.Undo(c.Context(), c.Caller(), o)
	if err != nil {
		return err
	}
	undone := result.Restored + result.Reverted + result.Deleted
	if result.Conflicts+result.Skipped > 0 {
		status := http.StatusOK
		if result.WroteNothing() { // as in the API, and so in the audit log
			status = http.StatusConflict
		}
		return c.render(status, "kept", data{"Undone": undone, "Result": result})
	}
	outcome := "undone"
	if result.Incomplete {
		outcome = "partly undone"
	} else if len(o.Keys) > 0 {
		outcome = "undone for the selected keys"
	}
	notice := fmt.Sprintf("The change at index %d is %s. Keys changed back: %d.", index, outcome, undone)
	if result.Unfinished {
		notice += " The change was unfinished. If its command was still running, undo it again when that has ended."
	}
	return c.done(nil, "activity", notice+firstNames(result.Keys))
}

// firstNames returns a further line with the first keys of a result; "" if it has none.
func firstNames(keys []wire.KeyChange) (text string) {
	separator := "\n"
	for i, k := range keys {
		if i == kv.KeysPerChange {
			return text + ", …"
		}
		name, _ := k.DecodeKey() // this node has encoded it
		text += separator + quote(excerpt(string(name)))
		separator = ", "
	}
	return text
}
