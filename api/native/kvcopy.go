package native

import (
	"cmp"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/jsonbody"
	"github.com/neogan74/konsul/service/kv"
)

// copy handles POST /copy.
func (h kvHandlers) copy(r *api.Request) error {
	source, _ := r.Query.Text("source")
	destination, _ := r.Query.Text("destination")
	from, errFrom := r.Query.Point("from")
	move, errMove := r.Query.Flag("move")
	prune, errPrune := r.Query.Flag("prune")
	partial, errPartial := r.Query.Flag("partial")
	dryRun, errDryRun := r.Query.Flag("dry_run")
	if err := cmp.Or(errFrom, errMove, errPrune, errPartial, errDryRun, noMore(r)); err != nil {
		return err
	}
	o := kv.CopyOptions{
		Source: []byte(source), Destination: []byte(destination),
		From: from, Move: move, Prune: prune, Partial: partial, DryRun: dryRun,
	}
	r.Out = append(r.Out, `{"differences":[`...)
	out := differenceWriter{r: r, before: true, after: true}
	result, err := h.keys.Copy(r.Context(), r.Caller(), o, out.push)
	if err != nil {
		return err
	}
	if !dryRun && result.WroteNothing() {
		return jsonbody.SendWithheld(r, result)
	}
	return endDifferences(r, result)
}
