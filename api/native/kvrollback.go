package native

import (
	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/jsonbody"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/service/kv"
)

// undo handles POST /undo.
func (h kvHandlers) undo(r *api.Request) error {
	o := kv.UndoOptions{Partial: r.Query.Flag("partial"), DryRun: r.Query.Flag("dry_run"), Merge: readMerge(r)}
	o.Index, _ = r.Query.Number("index")
	var in wire.BatchKeys
	err := readOptionalBody(r, txnLimits, &in)
	if err == nil && in.Keys != nil { // an empty list is an error, and does not select all keys
		o.Keys, err = decodeKeys("keys", in.Keys, in.KeysEncoding)
	}
	if err != nil {
		return err
	}
	if o.Merge != nil && o.DryRun {
		return h.previewMerge(r, o)
	}
	res, err := h.keys.Undo(r.Context(), r.Caller(), o)
	return respondRolledBack(r, o.DryRun, res, err)
}

// respondRolledBack responds to an undo or a rollback.
func respondRolledBack(r *api.Request, dryRun bool, res wire.RolledBack, err error) error {
	if err == nil && !dryRun && res.WroteNothing() {
		return jsonbody.SendWithheld(r, res)
	}
	return respond(r, res, err)
}

// readMerge returns the merge that an undo asks for; nil if there is none.
func readMerge(r *api.Request) *kv.MergeOptions {
	at, _ := r.Query.Number("merge_at")
	noVerify := r.Query.Flag("no_verify")
	if r.Query.Flag("merge") {
		return &kv.MergeOptions{At: at, NoVerify: noVerify}
	}
	if at != 0 || noVerify {
		r.Query.Refuse("merge_at and no_verify need merge=true")
	}
	return nil
}

// previewMerge responds to the dry run of a merge. It streams the values, which may be large.
func (h kvHandlers) previewMerge(r *api.Request, o kv.UndoOptions) error {
	r.Out = append(r.Out, `{"merges":[`...)
	out := differenceWriter{r: r, before: true, after: true}
	o.Merge.Preview = out.push
	result, err := h.keys.Undo(r.Context(), r.Caller(), o)
	if err != nil {
		return err
	}
	return endDifferences(r, result)
}

// rollback handles POST /rollback.
func (h kvHandlers) rollback(r *api.Request) error {
	o := kv.RollbackOptions{DryRun: r.Query.Flag("dry_run"), To: r.Query.Point("to")}
	if r.Query.Text("from") != "0" { // 0 is the newest index
		o.From = r.Query.Point("from")
	}
	name, isPrefix, err := readKeyOrPrefix(r)
	switch {
	case err != nil:
		return err
	case isPrefix:
		o.Prefix = name
	default:
		o.Key = name
	}
	res, err := h.keys.Rollback(r.Context(), r.Caller(), o)
	return respondRolledBack(r, o.DryRun, res, err)
}
