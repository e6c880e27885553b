package native

import (
	"net/http"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/jsonbody"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/service/permission"
	"github.com/neogan74/konsul/service/tokens"
)

// tokenHandlers serves the routes below /acl.
type tokenHandlers struct{ tokens *tokens.Tokens }

func (h tokenHandlers) routes() []api.Route {
	read, write := permission.On(acl.ACL, acl.Read), permission.On(acl.ACL, acl.Write)
	return []api.Route{
		{Method: http.MethodPost, Pattern: "/acl/bootstrap", Serve: withBody(h.bootstrap), Permission: permission.Open},
		{Method: http.MethodGet, Pattern: "/acl/self", Serve: noParams(h.self), Permission: permission.AnyToken},
		{Method: http.MethodDelete, Pattern: "/acl/self", Serve: h.deleteSelf, Permission: permission.AnyToken},
		{Method: http.MethodPost, Pattern: "/acl/login", Serve: withBody(h.login), Permission: permission.Open},
		{Method: http.MethodGet, Pattern: "/acl/login-rules", Serve: noParams(h.listLoginRules), Permission: read},
		{Method: http.MethodGet, Pattern: "/acl/login-rules/{name}", Serve: noParams(h.getLoginRule), Permission: read},
		{
			Method:     http.MethodPut,
			Pattern:    "/acl/login-rules/{name}",
			Serve:      withBody(h.setLoginRule),
			Permission: write,
		},
		{Method: http.MethodDelete, Pattern: "/acl/login-rules/{name}", Serve: h.deleteLoginRule, Permission: write},
		{
			Method:     http.MethodGet,
			Pattern:    "/acl/rules",
			Serve:      noParams(h.access),
			Permission: permission.Open,
			Separate:   true,
			CheckToken: h.tokens.RefuseUnknown,
		},
		{
			Method:     http.MethodPost,
			Pattern:    "/acl/check",
			Serve:      withBody(h.check),
			Permission: permission.AnyToken,
			ReadOnly:   true,
		},
		{Method: http.MethodGet, Pattern: "/acl/policies", Serve: noParams(h.listPolicies), Permission: read},
		{Method: http.MethodGet, Pattern: "/acl/policies/{name}", Serve: noParams(h.getPolicy), Permission: read},
		{Method: http.MethodPut, Pattern: "/acl/policies/{name}", Serve: withBody(h.setPolicy), Permission: write},
		{Method: http.MethodDelete, Pattern: "/acl/policies/{name}", Serve: h.deletePolicy, Permission: write},
		{Method: http.MethodGet, Pattern: "/acl/tokens", Serve: noParams(h.list), Permission: read},
		{Method: http.MethodPost, Pattern: "/acl/tokens", Serve: withBody(h.create), Permission: write},
		{Method: http.MethodGet, Pattern: "/acl/tokens/{id}", Serve: noParams(h.get), Permission: read},
		{Method: http.MethodPut, Pattern: "/acl/tokens/{id}", Serve: withBody(h.update), Permission: write},
		{Method: http.MethodDelete, Pattern: "/acl/tokens/{id}", Serve: h.delete, Permission: write},
		{Method: http.MethodPost, Pattern: "/acl/tokens/{id}/rotate", Serve: h.rotate, Permission: write},
	}
}

// respondCreated is respond for a new token.
func respondCreated(r *api.Request, token wire.Token, err error) error {
	if err != nil {
		return err
	}
	return jsonbody.Send(r, http.StatusCreated, token)
}

func (h tokenHandlers) bootstrap(r *api.Request, _ struct{}) error {
	token, err := h.tokens.Bootstrap(r.Context(), r.Caller())
	return respondCreated(r, token, err)
}

func (h tokenHandlers) self(r *api.Request) error {
	self, err := h.tokens.Self(r.Context(), r.Caller())
	return respond(r, self, err)
}

func (h tokenHandlers) deleteSelf(r *api.Request) error {
	if err := noMore(r); err != nil {
		return err
	}
	id, err := h.tokens.DeleteSelf(r.Context(), r.Caller())
	return respond(r, wire.ACLDeleted{Message: "token deleted", ID: id}, err)
}

func (h tokenHandlers) access(r *api.Request) error {
	access, err := h.tokens.Access(r.Context(), r.Caller())
	return respond(r, access, err)
}

func (h tokenHandlers) check(r *api.Request, in wire.AccessCheck) error {
	decision, err := h.tokens.Check(r.Context(), r.Caller(), in)
	return respond(r, decision, err)
}

func (h tokenHandlers) list(r *api.Request) error {
	list, err := h.tokens.List(r.Context(), r.Caller())
	return respond(r, wire.TokenList{Tokens: list}, err)
}

func (h tokenHandlers) create(r *api.Request, in wire.TokenRequest) error {
	token, err := h.tokens.Create(r.Context(), r.Caller(), in)
	return respondCreated(r, token, err)
}

func (h tokenHandlers) get(r *api.Request) error {
	id := r.Param("id")
	token, err := h.tokens.Get(r.Context(), r.Caller(), id)
	return respond(r, token, err)
}

func (h tokenHandlers) update(r *api.Request, in wire.TokenUpdate) error {
	id := r.Param("id")
	token, err := h.tokens.Update(r.Context(), r.Caller(), id, in)
	return respond(r, token, err)
}

func (h tokenHandlers) delete(r *api.Request) error {
	id := r.Param("id")
	if err := noMore(r); err != nil {
		return err
	}
	err := h.tokens.Delete(r.Context(), r.Caller(), id)
	return respond(r, wire.ACLDeleted{Message: "token deleted", ID: id}, err)
}

func (h tokenHandlers) rotate(r *api.Request) error {
	id := r.Param("id")
	if err := noMore(r); err != nil {
		return err
	}
	token, err := h.tokens.Rotate(r.Context(), r.Caller(), id)
	return respond(r, token, err)
}
