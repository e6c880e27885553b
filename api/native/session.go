package native

import (
	"net/http"
	"time"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/jsonbody"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/convert"
	"github.com/neogan74/konsul/service/permission"
	"github.com/neogan74/konsul/service/registry"
)

// sessionHandlers has the handlers for sessions.
type sessionHandlers struct{ svc *service.Service }

func (h sessionHandlers) routes() []api.Route {
	read, write := permission.OnSessions(acl.Read), permission.OnSessions(acl.Write)
	return []api.Route{
		{Method: http.MethodPost, Pattern: "/sessions", Serve: h.create, Permission: write},
		{Method: http.MethodGet, Pattern: "/sessions", Serve: h.list, Permission: read},
		{Method: http.MethodGet, Pattern: "/sessions/{session}", Serve: h.get, Permission: read},
		{Method: http.MethodDelete, Pattern: "/sessions/{session}", Serve: h.destroy, Permission: write},
		{Method: http.MethodPut, Pattern: "/sessions/{session}/renew", Serve: h.renew, Permission: write},
		{Method: http.MethodDelete, Pattern: "/lock-delays", Serve: h.endLockDelays, Permission: write},
	}
}

func sessionInPath(r *api.Request) string { return pathName(r, "session", "session id") }

func (h sessionHandlers) create(r *api.Request) error {
	spec, err := readSessionSpec(r)
	if err != nil {
		return err
	}
	id, index, err := h.svc.Sessions.Create(r.Context(), r.Caller(), spec)
	if err != nil {
		return err
	}
	return jsonbody.Send(r, http.StatusCreated, wire.SessionCreated{
		ID:          id,
		TTL:         wire.Duration(spec.TTL),
		ModifyIndex: index,
	})
}

// readSessionSpec reads the body, which is optional.
func readSessionSpec(r *api.Request) (registry.SessionSpec, error) {
	in := wire.SessionSpec{Behavior: new(wire.ReleaseKeys), LockDelay: new(wire.Duration(registry.DefaultLockDelay))}
	err := readOptionalBody(r, jsonbody.Small, &in)
	switch {
	case err != nil:
	case *in.Behavior != wire.ReleaseKeys && *in.Behavior != wire.DeleteKeys:
		err = apierror.BadRequest("behavior must be release or delete")
	case in.Name != "":
		err = apierror.CheckName("name", in.Name)
	}
	return registry.SessionSpec{
		Name:       in.Name,
		TTL:        time.Duration(in.TTL),
		LockDelay:  time.Duration(*in.LockDelay),
		DeleteKeys: *in.Behavior == wire.DeleteKeys,
	}, err
}

func (h sessionHandlers) renew(r *api.Request) error {
	id := sessionInPath(r)
	if err := noMore(r); err != nil {
		return err
	}
	ttl, err := h.svc.Sessions.Renew(r.Context(), r.Caller(), id)
	return respond(r, wire.Renewed{Message: "session renewed", ID: id, ExpiresIn: wire.Duration(ttl)}, err)
}

func (h sessionHandlers) destroy(r *api.Request) error {
	id := sessionInPath(r)
	if err := noMore(r); err != nil {
		return err
	}
	index, err := h.svc.Sessions.Destroy(r.Context(), r.Caller(), id)
	return respond(r, wire.SessionDestroyed{Message: "session destroyed", ID: id, ModifyIndex: index}, err)
}

func (h sessionHandlers) endLockDelays(r *api.Request) error {
	key, isPrefix, err := readKeyOrPrefix(r)
	if err != nil {
		return err
	}
	ended, index, err := h.svc.Sessions.EndLockDelays(r.Context(), r.Caller(), key, isPrefix)
	return respond(r, wire.LockDelaysEnded{Ended: ended, Index: index}, err)
}

// readKeyOrPrefix reads a request without a body that has one of the parameters key, prefix and
// all. all is the empty prefix.
func readKeyOrPrefix(r *api.Request) (name []byte, isPrefix bool, err error) {
	key, hasKey := r.Query.Lookup("key")
	prefix, hasPrefix := r.Query.Lookup("prefix")
	all := r.Query.Flag("all")
	if err := noMore(r); err != nil {
		return nil, false, err
	}
	switch {
	case hasKey && !hasPrefix && !all:
		return []byte(key), false, apierror.CheckKey("key", []byte(key))
	case hasPrefix && !hasKey && !all:
		return []byte(prefix), true, apierror.CheckKey("prefix", []byte(prefix))
	case all && !hasKey && !hasPrefix:
		return nil, true, nil
	}
	return nil, false, apierror.BadRequest("give exactly one of the parameters key, prefix and all=true")
}

func (h sessionHandlers) get(r *api.Request) error {
	id := sessionInPath(r)
	v, err := h.view(r)
	if err != nil {
		return err
	}
	defer v.Close()
	s, deadline, err := v.Session(id)
	if err != nil {
		return err
	}
	return jsonbody.Send(r, http.StatusOK, sessionOf(r.Caller(), s, deadline))
}

func (h sessionHandlers) list(r *api.Request) error {
	v, err := h.view(r)
	if err != nil {
		return err
	}
	defer v.Close()
	return jsonbody.SendArray(r, "sessions", func(list *jsonbody.Array) error {
		return v.Sessions(func(s *record.Session, deadline int64) error {
			return list.Add(sessionOf(r.Caller(), s, deadline))
		})
	})
}

// view opens the version to read sessions from. These reads cannot block; clients can watch the
// keys of a session.
func (h sessionHandlers) view(r *api.Request) (service.View, error) {
	o := readWithoutWait(r)
	if err := r.Query.Done(); err != nil {
		return nil, err
	}
	v, _, err := h.svc.Read(r.Context(), r.Caller(), o)
	return v, err
}

func sessionOf(c *service.Caller, s *record.Session, deadline int64) wire.Session {
	out := wire.Session{
		ID:          s.Id,
		Name:        s.Name,
		Owner:       s.Owner,
		Node:        s.Node,
		TTL:         wire.Duration(s.Ttl),
		ExpiresIn:   convert.ExpiresIn(c, deadline),
		Behavior:    wire.ReleaseKeys,
		LockDelay:   wire.Duration(s.LockDelay),
		Held:        s.Held,
		CreateIndex: s.CreateIndex,
		ModifyIndex: s.ModifyIndex,
	}
	if registry.DeletesKeys(s) {
		out.Behavior = wire.DeleteKeys
	}
	return out
}
