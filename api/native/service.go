package native

import (
	"net/http"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/jsonbody"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/convert"
	"github.com/neogan74/konsul/service/permission"
	"github.com/neogan74/konsul/service/registry"
)

// serviceHandlers has the handlers for instances. servicequery.go has the reads.
type serviceHandlers struct{ registry *registry.Registry }

func (h serviceHandlers) routes() []api.Route {
	read, write := permission.OnNamed(acl.Services, acl.Read), permission.OnNamed(acl.Services, acl.Write)
	return []api.Route{
		{
			Method:     http.MethodGet,
			Pattern:    "/services",
			Serve:      h.list,
			Permission: permission.OnEach(acl.List, acl.Services),
		},
		{Method: http.MethodGet, Pattern: "/services/{name}", Serve: h.get, Permission: read},
		{Method: http.MethodPut, Pattern: "/services/{name}", Serve: h.register, Permission: write},
		{Method: http.MethodDelete, Pattern: "/services/{name}", Serve: h.deregister, Permission: write},
		{Method: http.MethodPut, Pattern: "/services/{name}/heartbeat", Serve: h.heartbeat, Permission: write},
	}
}

var registrationLimits = jsonbody.Limits{
	Subject:  "service",
	Bytes:    registry.MaxRegistrationBody,
	Elements: jsonbody.Small.Elements,
}

func (h serviceHandlers) register(r *api.Request) error {
	name := serviceInPath(r)
	var reg wire.Registration
	if err := readBody(r, registrationLimits, &reg); err != nil {
		return err
	}
	if reg.Address == "" {
		return apierror.BadRequest("address is missing or empty")
	}
	s, err := convert.ParseRegistration(name, reg)
	if err != nil {
		return err
	}
	index, err := h.registry.Register(r.Context(), r.Caller(), s)
	return respond(r, wire.Registered{Message: "service registered", Name: name, ID: s.Id, ModifyIndex: index}, err)
}

func (h serviceHandlers) heartbeat(r *api.Request) error {
	name, id := instanceOf(r)
	if err := noMore(r); err != nil {
		return err
	}
	renewed, err := h.registry.Heartbeat(r.Context(), r.Caller(), name, id)
	renewed.Message = "heartbeat received"
	return respond(r, renewed, err)
}

// instanceOf returns the service and the instance of a request. By default the instance has the
// service's name.
func instanceOf(r *api.Request) (name, id string) {
	name = serviceInPath(r)
	return name, instanceInQuery(r, name)
}

// deregister removes one instance, or with the parameter all every instance.
func (h serviceHandlers) deregister(r *api.Request) error {
	name, id := serviceInPath(r), instanceInQuery(r, "")
	all := r.Query.Flag("all")
	err := noMore(r)
	if err != nil {
		return err
	}
	out := wire.Deregistered{Message: "service deregistered", Name: name, ID: id}
	switch {
	case all && id != "":
		return apierror.BadRequest("parameters id and all exclude each other")
	case all:
		out.Deleted, out.ModifyIndex, err = h.registry.DeregisterAll(r.Context(), r.Caller(), name)
	default:
		out.Deleted, out.ModifyIndex, err = h.registry.Deregister(r.Context(), r.Caller(), name, id)
	}
	return respond(r, out, err)
}
