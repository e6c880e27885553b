package native

import (
	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/client/wire"
)

func (h tokenHandlers) listPolicies(r *api.Request) error {
	list, err := h.tokens.Policies(r.Context(), r.Caller())
	return respond(r, wire.PolicyList{Policies: list}, err)
}

func (h tokenHandlers) getPolicy(r *api.Request) error {
	name := r.Param("name")
	policy, err := h.tokens.Policy(r.Context(), r.Caller(), name)
	return respond(r, policy, err)
}

func (h tokenHandlers) setPolicy(r *api.Request, in wire.PolicyRequest) error {
	name := r.Param("name")
	policy, err := h.tokens.SetPolicy(r.Context(), r.Caller(), name, in)
	return respond(r, policy, err)
}

func (h tokenHandlers) deletePolicy(r *api.Request) error {
	name := r.Param("name")
	if err := noMore(r); err != nil {
		return err
	}
	err := h.tokens.DeletePolicy(r.Context(), r.Caller(), name)
	return respond(r, wire.ACLDeleted{Message: "policy deleted", ID: name}, err)
}
