package native

import (
	"net/http"
	"reflect"
	"time"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/cluster"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/service/admin"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/permission"
)

// memberHandlers serves the routes below /cluster.
type memberHandlers struct{ admin *admin.Admin }

func (h memberHandlers) routes() []api.Route {
	read, write := permission.On(acl.Cluster, acl.Read), permission.On(acl.Cluster, acl.Write)
	return []api.Route{
		{Method: http.MethodGet, Pattern: "/cluster/status", Serve: noParams(h.status), Permission: read},
		{Method: http.MethodGet, Pattern: "/cluster/leader", Serve: noParams(h.leader), Permission: read},
		{Method: http.MethodGet, Pattern: "/cluster/peers", Serve: noParams(h.peers), Permission: read},
		{Method: http.MethodGet, Pattern: "/cluster/digest", Serve: h.digest, Permission: read},
		{Method: http.MethodPost, Pattern: "/cluster/join", Serve: withBody(h.join), Permission: write},
		{Method: http.MethodPost, Pattern: "/cluster/bootstrap", Serve: withBody(h.bootstrap), Permission: write},
		{Method: http.MethodDelete, Pattern: "/cluster/leave/{id}", Serve: h.leave, Permission: write},
		{Method: http.MethodPost, Pattern: "/cluster/transfer", Serve: withBody(h.transfer), Permission: write},
		{Method: http.MethodPost, Pattern: "/cluster/snapshot", Serve: withBody(h.snapshot), Permission: write},
	}
}

func (h memberHandlers) status(r *api.Request) error {
	status, err := h.admin.Status(r.Context(), r.Caller())
	return respond(r, status, err)
}

func (h memberHandlers) leader(r *api.Request) error {
	leader, err := h.admin.Leader(r.Caller())
	return respond(r, leader, err)
}

func (h memberHandlers) peers(r *api.Request) error {
	peers, err := h.admin.Peers(r.Context(), r.Caller())
	return respond(r, wire.PeerList{Peers: peers}, err)
}

func (h memberHandlers) digest(r *api.Request) error {
	index, given := r.Query.Number("at")
	if err := r.Query.Done(); err != nil {
		return err
	}
	var at *uint64
	if given {
		at = &index
	}
	digest, err := h.admin.Digest(r.Context(), r.Caller(), at)
	return respond(r, digest, err)
}

// joinRequest is the body of POST /cluster/join.
type joinRequest struct {
	wire.JoinRequest
	Join []string `json:"join"`
}

// join adds a node to this cluster or, with the field join, makes this node join another one.
func (h memberHandlers) join(r *api.Request, in joinRequest) (err error) {
	var res wire.JoinResult
	switch {
	case len(in.Join) == 0:
		res, err = h.admin.Join(r.Context(), r.Caller(), in.JoinRequest)
	case reflect.ValueOf(in.JoinRequest).IsZero():
		res, err = h.admin.JoinTo(r.Context(), r.Caller(), in.Join)
	default:
		err = apierror.BadRequest("join makes this node join a cluster, the other fields add a node to this one: " +
			"send only one of them")
	}
	return respond(r, struct {
		Message string `json:"message"`
		wire.JoinResult
	}{"node joined", res}, err)
}

func (h memberHandlers) bootstrap(r *api.Request, in cluster.BootstrapRequest) error {
	res, err := h.admin.Bootstrap(r.Context(), r.Caller(), in)
	return respond(r, res, err)
}

func (h memberHandlers) leave(r *api.Request) error {
	id := r.Param("id")
	if err := noMore(r); err != nil {
		return err
	}
	err := h.admin.Leave(r.Context(), r.Caller(), id)
	return respond(r, wire.Left{Message: "node left", NodeID: id}, err)
}

func (h memberHandlers) transfer(r *api.Request, in wire.TransferRequest) error {
	leader, err := h.admin.Transfer(r.Context(), r.Caller(), in.To)
	return respond(r, wire.Transferred{Message: "leadership transferred", LeaderID: leader}, err)
}

func (h memberHandlers) snapshot(r *api.Request, _ struct{}) error {
	begin := time.Now()
	index, err := h.admin.TakeSnapshot(r.Context(), r.Caller())
	out := wire.SnapshotTaken{Message: "snapshot taken", Index: index, DurationMS: time.Since(begin).Milliseconds()}
	return respond(r, out, err)
}
