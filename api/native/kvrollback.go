package native

import (
	"cmp"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/service/kv"
)

// undo handles POST /undo.
func (h kvHandlers) undo(r *api.Request) error {
	index, _, errIndex := r.Query.Number("index")
	partial, errPartial := r.Query.Flag("partial")
	dryRun, errDryRun := r.Query.Flag("dry_run")
	o := kv.UndoOptions{Index: index, Partial: partial, DryRun: dryRun}
	if err := cmp.Or(errIndex, errPartial, errDryRun); err != nil {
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
	res, err := h.keys.Undo(r.Context(), r.Caller(), o)
	return respond(r, res, err)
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
	return respond(r, res, err)
}
