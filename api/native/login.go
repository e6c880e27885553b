package native

import (
	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/client/wire"
)

func (h tokenHandlers) login(r *api.Request, in wire.LoginRequest) error {
	token, err := h.tokens.Login(r.Context(), r.Caller(), in)
	return respondCreated(r, token, err)
}

func (h tokenHandlers) listLoginRules(r *api.Request) error {
	list, err := h.tokens.LoginRules(r.Context(), r.Caller())
	return respond(r, wire.LoginRuleList{Rules: list}, err)
}

func (h tokenHandlers) getLoginRule(r *api.Request) error {
	name := r.Param("name")
	rule, err := h.tokens.LoginRule(r.Context(), r.Caller(), name)
	return respond(r, rule, err)
}

func (h tokenHandlers) setLoginRule(r *api.Request, in wire.LoginRule) error {
	name := r.Param("name")
	rule, err := h.tokens.SetLoginRule(r.Context(), r.Caller(), name, in)
	return respond(r, rule, err)
}

func (h tokenHandlers) deleteLoginRule(r *api.Request) error {
	name := r.Param("name")
	if err := noMore(r); err != nil {
		return err
	}
	err := h.tokens.DeleteLoginRule(r.Context(), r.Caller(), name)
	return respond(r, wire.ACLDeleted{Message: "login rule deleted", ID: name}, err)
}
