package native

import (
	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/service/kv"
)

// rollback handles POST /rollback.
func (h kvHandlers) rollback(r *api.Request) (err error) {
	var o kv.RollbackOptions
	o.Message, _ = r.Query.Text("message")
	o.DryRun, err = r.Query.Flag("dry_run")
	if err != nil {
		return err
	}
	o.Partial, err = r.Query.Flag("partial")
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
	o.Prefix, err = readPrefix(r)
	if err != nil {
		return err
	}
	res, err := h.keys.Rollback(r.Context(), r.Caller(), o)
	return respond(r, res, err)
}
