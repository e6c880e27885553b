package native

import (
	"net/http"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/kv"
)

// delete handles DELETE /kv/{key}.
func (h kvHandlers) delete(r *api.Request) error {
	index, given := r.Query.Number("cas")
	r.Query.Check(apierror.CheckKey("key", r.Key))
	if err := noMore(r); err != nil {
		return err
	}
	existed, err := h.keys.Delete(r.Context(), r.Caller(), r.Key, kv.CAS{Index: index, Given: given})
	if err != nil {
		return err
	}
	appendWriteResponse(r, kv.OpDelete, r.Key, &kv.OpResult{Found: existed})
	return r.SendJSON(http.StatusOK)
}

// deletePrefix handles DELETE /kv.
func (h kvHandlers) deletePrefix(r *api.Request) error {
	dryRun := r.Query.Flag("dry_run")
	prefix, err := readPrefix(r)
	if err != nil {
		return err
	}
	if dryRun {
		plan, err := h.keys.PlanDeletion(r.Context(), r.Caller(), prefix)
		return respond(r, plan, err)
	}
	deleted, err := h.keys.DeletePrefix(r.Context(), r.Caller(), prefix)
	return respond(r, deleted, err)
}

// readPrefix reads the last parameter of a request without a body, which is prefix or all.
func readPrefix(r *api.Request) ([]byte, error) {
	prefix := r.Query.Text("prefix")
	all := r.Query.Flag("all")
	switch err := noMore(r); {
	case err != nil:
		return nil, err
	case all && prefix != "":
		return nil, apierror.BadRequest("parameters prefix and all exclude each other")
	case all:
		return nil, nil
	case prefix == "":
		return nil, apierror.BadRequest("parameter prefix is required and not empty; all=true means every key")
	}
	return []byte(prefix), apierror.CheckKey("prefix", []byte(prefix))
}
