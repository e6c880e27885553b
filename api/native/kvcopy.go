package native

import (
	"cmp"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/service/kv"
)

// copy handles POST /copy.
func (h kvHandlers) copy(r *api.Request) error {
	source, _ := r.Query.Text("source")
	destination, _ := r.Query.Text("destination")
	move, errMove := r.Query.Flag("move")
	mode, errMode := readApplyMode(r)
	if err := cmp.Or(errMove, errMode, noMore(r)); err != nil {
		return err
	}
	o := kv.CopyOptions{Source: []byte(source), Destination: []byte(destination), Move: move, ApplyMode: mode}
	result, err := h.keys.Copy(r.Context(), r.Caller(), o, beginDifferences(r, true, true).push)
	return respondApplied(r, o.DryRun, result, err)
}
