package native

import (
	"net/http"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/jsonbody"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/fsm/watch"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/convert"
	"github.com/neogan74/konsul/service/permission"
	"github.com/neogan74/konsul/service/registry"
)

// checkHandlers has the handlers for the checks of instances and of nodes.
type checkHandlers struct{ svc *service.Service }

func (h checkHandlers) routes() []api.Route {
	write := permission.On(acl.Checks, acl.Write)
	return []api.Route{
		{
			Method:     http.MethodGet,
			Pattern:    "/services/{name}/checks",
			Serve:      h.listOfService,
			Permission: permission.OnNamed(acl.Services, acl.Read),
		},
		{
			Method:     http.MethodPut,
			Pattern:    "/services/{name}/checks/{check}",
			Serve:      h.updateOfInstance,
			Permission: permission.OnNamed(acl.Services, acl.Write),
		},
		{
			Method:     http.MethodGet,
			Pattern:    "/checks",
			Serve:      h.listOfNodes,
			Permission: permission.On(acl.Checks, acl.Read),
		},
		{Method: http.MethodPut, Pattern: "/checks/{check}", Serve: h.register, Permission: write},
		{Method: http.MethodDelete, Pattern: "/checks/{check}", Serve: h.deregister, Permission: write},
		{Method: http.MethodPut, Pattern: "/checks/{check}/status", Serve: h.updateOfNode, Permission: write},
	}
}

func (h checkHandlers) listOfService(r *api.Request) error {
	name, o := serviceInPath(r), readOptions(r)
	if err := r.Query.Done(); err != nil {
		return err
	}
	return r.Respond(h.svc.Registry.Reader, registry.InstancesQuery(name, o), nil, func(v *registry.View) error {
		if err := v.Exists(name); err != nil {
			return err
		}
		return jsonbody.AppendArray(r, "checks", func(list *jsonbody.Array) error {
			for in := range v.Instances(name) {
				for _, check := range in.Checks {
					element := convert.Check(r.Caller(), name, check)
					element.Service = in.Name
					element.Instance = in.Id
					element.Node = in.Node
					if err := list.Add(element); err != nil {
						return err
					}
				}
			}
			return nil
		})
	})
}

func (h checkHandlers) listOfNodes(r *api.Request) error {
	o, node := readOptions(r), nodeInQuery(r, "")
	if err := r.Query.Done(); err != nil {
		return err
	}
	v, err := h.svc.Registry.Open(r.Context(), r.Caller(), o, watch.Filter{Node: node, NodeChecks: node == ""})
	if err != nil {
		return err
	}
	defer v.Close()
	return jsonbody.SendArray(r, "checks", func(list *jsonbody.Array) error {
		for node, check := range v.NodeChecks(node) {
			element := convert.Check(r.Caller(), "", check)
			element.Node = node
			if err := list.Add(element); err != nil {
				return err
			}
		}
		return nil
	})
}

// register registers a check of the caller's agent.
func (h checkHandlers) register(r *api.Request) error {
	id := checkInPath(r)
	var spec wire.CheckSpec
	if err := readBody(r, jsonbody.Small, &spec); err != nil {
		return err
	}
	check, err := convert.ParseCheck("", spec)
	if err != nil {
		return err
	}
	if check.Id != id && check.Id != check.Kind.Name() {
		return apierror.BadRequest("id is %s, but the path has %s", check.Id, id)
	}
	check.Id = id
	index, err := h.svc.Registry.RegisterNodeCheck(r.Context(), r.Caller(), check)
	out := wire.NodeCheckChanged{
		Message:     "check registered",
		Node:        h.svc.Registry.AgentOf(r.Caller()),
		ID:          id,
		ModifyIndex: index,
	}
	return respond(r, out, err)
}

func (h checkHandlers) deregister(r *api.Request) error {
	ref := h.nodeCheckOf(r)
	if err := noMore(r); err != nil {
		return err
	}
	index, err := h.svc.Registry.DeregisterNodeCheck(r.Context(), r.Caller(), ref.Node, ref.ID)
	out := wire.NodeCheckChanged{Message: "check deregistered", Node: ref.Node, ID: ref.ID, ModifyIndex: index}
	return respond(r, out, err)
}

// nodeCheckOf returns the check that a request names. Its node is by default the caller's agent.
func (h checkHandlers) nodeCheckOf(r *api.Request) registry.CheckRef {
	return registry.CheckRef{ID: checkInPath(r), Node: nodeInQuery(r, h.svc.Registry.AgentOf(r.Caller()))}
}

func (h checkHandlers) updateOfNode(r *api.Request) error {
	return h.update(r, h.nodeCheckOf(r))
}

func (h checkHandlers) updateOfInstance(r *api.Request) error {
	name, id := instanceOf(r)
	return h.update(r, registry.CheckRef{Service: name, Instance: id, ID: checkInPath(r)})
}

func (h checkHandlers) update(r *api.Request, ref registry.CheckRef) error {
	var result wire.CheckResult
	if err := readBody(r, jsonbody.Small, &result); err != nil {
		return err
	}
	status, err := convert.ParseStatus("", result.Status)
	if err != nil {
		return err
	}
	update := registry.CheckResult{Status: status, Output: result.Output}
	err = h.svc.Registry.UpdateCheck(r.Context(), r.Caller(), ref, update)
	return respond(r, wire.CheckUpdated{
		Message: "check updated",
		Name:    ref.Service,
		ID:      ref.Instance,
		Node:    ref.Node,
		Check:   ref.ID,
		Status:  result.Status,
	}, err)
}
