package native

import (
	"cmp"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/jsonbody"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/kv"
)

// undo handles POST /undo.
func (h kvHandlers) undo(r *api.Request) error {
	index, _, errIndex := r.Query.Number("index")
	partial, errPartial := r.Query.Flag("partial")
	dryRun, errDryRun := r.Query.Flag("dry_run")
	merge, errMerge := readMerge(r)
	o := kv.UndoOptions{Index: index, Partial: partial, DryRun: dryRun, Merge: merge}
	if err := cmp.Or(errIndex, errPartial, errDryRun, errMerge); err != nil {
		return err
	}
	var in wire.BatchKeys
	err := readOptionalBody(r, txnLimits, &in)
	if err == nil && in.Keys != nil { // an empty list is an error, and does not select all keys
		o.Keys, err = decodeKeys("keys", in.Keys, in.KeysEncoding)
	}
	if err != nil {
		return err
	}
	if merge != nil && dryRun {
		return h.previewMerge(r, o)
	}
	res, err := h.keys.Undo(r.Context(), r.Caller(), o)
	return respondRolledBack(r, dryRun, res, err)
}

// respondRolledBack responds to an undo or a rollback.
func respondRolledBack(r *api.Request, dryRun bool, res wire.RolledBack, err error) error {
	if err == nil && !dryRun && res.WroteNothing() {
		return jsonbody.SendWithheld(r, res)
	}
	return respond(r, res, err)
}

// readMerge returns the merge that an undo asks for; nil if there is none.
func readMerge(r *api.Request) (*kv.MergeOptions, error) {
	merge, errMerge := r.Query.Flag("merge")
	at, _, errAt := r.Query.Number("merge_at")
	noVerify, errNoVerify := r.Query.Flag("no_verify")
	switch err := cmp.Or(errMerge, errAt, errNoVerify); {
	case err != nil:
		return nil, err
	case merge:
		return &kv.MergeOptions{At: at, NoVerify: noVerify}, nil
	case at != 0 || noVerify:
		return nil, apierror.BadRequest("merge_at and no_verify need merge=true")
	}
	return nil, nil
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
func (h kvHandlers) rollback(r *api.Request) (err error) {
	var o kv.RollbackOptions
	o.DryRun, err = r.Query.Flag("dry_run")
	if err != nil {
		return err
	}
	if from, _ := r.Query.Text("from"); from != "0" { // 0 is the newest index
		o.From, err = r.Query.Point("from")
		if err != nil {
			return err
		}
	}
	o.To, err = r.Query.Point("to")
	if err != nil {
		return err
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
