package ui

import (
	"crypto/sha256"
	"fmt"
	"net/http"

	"github.com/neogan74/konsul/service/admission"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/kv"
)

// The form of an undo is sent twice for a merge. The first response is a review, whose hidden
// fields make the second request store what the review shows.

// mergeEffectOf is undoEffectOf for a text that was edited again.
func mergeEffectOf(v kv.Versions, undone bool) undoEffect {
	changed := "It has changed since" + changedBy(v.Now)
	merged, reason := v.Merge()
	switch {
	case undone, reason == nil && kv.Satisfies(v.Now, merged):
		return undoEffect{Text: "The edits of this change are already reverted."}
	case reason != nil:
		return undoEffect{
			Text: fmt.Sprintf("%s. An undo keeps it as it is. It cannot be merged: %s.", changed, reason),
			Kept: true,
		}
	}
	return undoEffect{Text: changed + ". An undo needs a merge.", Kept: true, Mergeable: true}
}

// readMerge returns the merge that the form of an undo asks for; nil if there is none.
func readMerge(c *call) (*kv.MergeOptions, error) {
	if c.get("merge") == "" {
		return nil, nil
	}
	at, err := c.number("merge_at")
	return &kv.MergeOptions{At: at, NoVerify: c.get("no_verify") != ""}, err
}

// mergeDigest identifies what a review shows. The form sends it back as the parameter reviewed.
func mergeDigest(o kv.UndoOptions) string {
	options := fmt.Appendf(nil, "%d %q %t %d %t", o.Index, o.Keys, o.Partial, o.Merge.At, o.Merge.NoVerify)
	return fmt.Sprintf("%x", sha256.Sum256(options))
}

// reviewMerge shows what an undo would store if it merged the newest values.
func reviewMerge(c *call, o kv.UndoOptions) error {
	if err := c.Ticket().Take(admission.Planned, maxForm); err != nil { // the lines of the preview
		return err
	}
	var preview mergePreview
	o.DryRun = true
	o.Merge = &kv.MergeOptions{NoVerify: o.Merge.NoVerify, Preview: preview.add}
	result, err := c.ui.svc.KV.Undo(c.Context(), c.Caller(), o)
	if err != nil {
		return err
	}
	o.Merge.At = result.MergeAt
	return c.render(http.StatusOK, "merge-review", data{
		"Keys": preview.keys, "Result": result, "Digest": mergeDigest(o), "NoVerify": o.Merge.NoVerify,
		"Writes": !result.Repeated && result.Restored+result.Reverted+result.Deleted > 0,
	})
}

// mergePreview collects the differences of a merge, within the bounds of a page.
type mergePreview struct {
	keys         []mergedKey
	lines, bytes int
}

type mergedKey struct {
	Name string
	Diff []line
}

// add fails if the page is full, because the user would otherwise confirm lines that it omits.
func (p *mergePreview) add(d kv.Difference) error {
	lines, next := diffPart(d.Before.Value, d.After.Value, 0, 1)
	if d.Before.Flags != d.After.Flags {
		lines = append(lines, note("The flags change from %d to %d.", d.Before.Flags, d.After.Flags))
	}
	p.lines += len(lines)
	for _, l := range lines {
		p.bytes += len(l.Text) + len(l.Marked) + len(l.Rest)
	}
	if next > 0 || p.lines > diffLines || p.bytes > diffBytes {
		return apierror.BadRequest("the preview of the merge is too large for this page: " +
			"use `konsul kv undo` with --merge")
	}
	p.keys = append(p.keys, mergedKey{Name: string(d.Key), Diff: lines})
	return nil
}
