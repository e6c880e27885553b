package native

import (
	"net/http"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/jsonbody"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/service/admin"
	"github.com/neogan74/konsul/service/permission"
)

// engineHandlers serves the routes below /admin, which maintain this node's engine.
type engineHandlers struct{ admin *admin.Admin }

func (h engineHandlers) routes() []api.Route {
	write := permission.On(acl.Cluster, acl.Write)
	return []api.Route{
		{Method: http.MethodPost, Pattern: "/admin/config", Serve: withBody(h.configure), Permission: write},
		{Method: http.MethodPost, Pattern: "/admin/sync", Serve: h.sync, Permission: write},
		{Method: http.MethodPost, Pattern: "/admin/gc", Serve: h.collectGarbage, Permission: write},
		{Method: http.MethodPost, Pattern: "/admin/compact", Serve: withBody(h.compact), Permission: write},
	}
}

func (h engineHandlers) collectGarbage(r *api.Request) error {
	if err := noMore(r); err != nil {
		return err
	}
	res, err := h.admin.CollectGarbage(r.Context(), r.Caller())
	return respondCompacted(r, res, err)
}

func (h engineHandlers) compact(r *api.Request, in wire.CompactRequest) error {
	res, err := h.admin.Compact(r.Context(), r.Caller(), in)
	return respondCompacted(r, res, err)
}

// respondCompacted is respond with status 202 if the work continues in the background.
func respondCompacted(r *api.Request, res wire.CompactResult, err error) error {
	if err == nil && res.After == nil {
		return jsonbody.Send(r, http.StatusAccepted, res)
	}
	return respond(r, res, err)
}

func (h engineHandlers) configure(r *api.Request, in wire.ConfigRequest) error {
	res, err := h.admin.Configure(r.Caller(), in)
	return respond(r, res, err)
}

func (h engineHandlers) sync(r *api.Request) error {
	if err := noMore(r); err != nil {
		return err
	}
	res, err := h.admin.Sync(r.Context(), r.Caller())
	message := "Sync completed successfully; " +
		"later writes are in memory until the next sync or a clean stop, and are lost in a crash"
	if res == nil {
		message = "nothing to sync: this node's data is on disk"
	}
	return respond(r, struct {
		Message string `json:"message"`
		*wire.SyncResult
	}{message, res}, err)
}
