package native

import (
	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/service/kv"
)

// copy handles POST /copy.
func (h kvHandlers) copy(r *api.Request) error {
	o := kv.CopyOptions{
		Source:      []byte(r.Query.Text("source")),
		Destination: []byte(r.Query.Text("destination")),
		Move:        r.Query.Flag("move"),
		ApplyMode:   readApplyMode(r),
	}
	if err := noMore(r); err != nil {
		return err
	}
	result, err := h.keys.Copy(r.Context(), r.Caller(), o, beginDifferences(r, true, true).push)
	return respondApplied(r, o.DryRun, result, err)
}
