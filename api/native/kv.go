package native

import (
	"cmp"
	"net/http"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/internal/jsonwire"
	"github.com/neogan74/konsul/api/internal/kvjson"
	"github.com/neogan74/konsul/api/service"
	"github.com/neogan74/konsul/api/service/apierror"
	"github.com/neogan74/konsul/api/service/kv"
	"github.com/neogan74/konsul/api/service/permission"
	"github.com/neogan74/konsul/internal/security/acl"
)

// kvHandlers serves the routes for keys.
type kvHandlers struct {
	keys *kv.KV
}

func (h kvHandlers) routes() []api.Route {
	readKey, writeKey := permission.OnNamed(acl.Keys, acl.Read), permission.OnNamed(acl.Keys, acl.Write)
	read, write := permission.OnEach(acl.Read, acl.Keys), permission.OnEach(acl.Write, acl.Keys)
	return []api.Route{
		{Method: http.MethodGet, Pattern: api.KeyPattern, Serve: h.get, Permission: readKey},
		{Method: http.MethodPut, Pattern: api.KeyPattern, Serve: h.put, Permission: writeKey},
		{Method: http.MethodPost, Pattern: api.KeyPattern, Serve: h.put, Permission: writeKey},
		{Method: http.MethodDelete, Pattern: api.KeyPattern, Serve: h.delete, Permission: writeKey},
		{Method: http.MethodGet, Pattern: "/kv", Serve: h.list, Permission: permission.OnEach(acl.List, acl.Keys)},
		{Method: http.MethodGet, Pattern: "/changes", Serve: h.changes, Permission: read},
		{Method: http.MethodDelete, Pattern: "/kv", Serve: h.deletePrefix, Permission: write},
		{Method: http.MethodPost, Pattern: "/add", Serve: h.add, Permission: write},
		{Method: http.MethodPost, Pattern: "/rollback", Serve: h.rollback, Permission: write},
		{Method: http.MethodPost, Pattern: "/apply", Serve: h.apply, Permission: read}, // enough for a dry run
		{Method: http.MethodGet, Pattern: "/diff", Serve: h.diff, Permission: read},
		{Method: http.MethodPost, Pattern: "/batch/set", Serve: h.batchSet, Permission: write},
		{Method: http.MethodPost, Pattern: "/batch/get", Serve: h.batchGet, Permission: read, ReadOnly: true},
		{Method: http.MethodPost, Pattern: "/batch/delete", Serve: h.batchDelete, Permission: write},
		// ReadOnly, because each write is authorized and audited as a request to its own route.
		{Method: http.MethodPost, Pattern: "/bulk", Serve: h.bulk, Permission: read, ReadOnly: true},
		{Method: http.MethodPost, Pattern: "/txn", Serve: h.txn, Permission: read},
	}
}

// get handles GET /kv/{key}.
func (h kvHandlers) get(r *api.Request) error {
	o, err := readOptions(r)
	if err := cmp.Or(apierror.CheckKey("key", r.Key), err); err != nil {
		return err
	}
	limit, err := readLimit(r, 20, 1000) // a single entry meets every limit
	if err != nil {
		return err
	}
	switch history, err := r.Query.Flag("history"); {
	case err != nil:
		return err
	case history:
		return h.history(r, o, limit)
	}
	raw, err := r.Query.Flag("raw")
	if err := cmp.Or(err, r.Query.Done()); err != nil {
		return err
	}
	v, err := h.keys.Open(r.Context(), r.Caller(), o, r.Key)
	if err != nil {
		return err
	}
	defer v.Close()
	entry, err := v.KV(r.Key)
	if err != nil {
		return err
	}
	if raw {
		return r.Send(http.StatusOK, api.Bytes, entry.Value)
	}
	if err := kvjson.Entry(r, r.Key, entry, r.Push); err != nil {
		return err
	}
	return r.End()
}

// history handles GET /kv/{key}?history=true.
func (h kvHandlers) history(r *api.Request, o service.ReadOptions, limit int) error {
	if err := r.Query.Done(); err != nil {
		return err
	}
	page, err := h.keys.History(r.Context(), r.Caller(), o, r.Key, limit)
	if err != nil {
		return err
	}
	r.Out = append(r.Out, `{"versions":[`...)
	for i, v := range page.Versions {
		r.Out = append(r.Out, jsonwire.Comma(i)...)
		if err := pushVersion(r, v); err != nil {
			return err
		}
	}
	r.Out = jsonwire.AppendUintField(r.Out, `],"oldest_index":`, page.Oldest)
	if page.Next > 0 {
		r.Out = jsonwire.AppendUintField(r.Out, `,"next":`, page.Next)
	}
	r.Out = append(r.Out, '}')
	return r.End()
}

func pushVersion(r *api.Request, v kv.Version) error {
	r.Out = jsonwire.AppendUintField(r.Out, `{"index":`, v.Index)
	r.Out = kvjson.AppendLabel(r.Out, v.Time, v.Author)
	r.Out = appendMessage(r.Out, v.Message)
	if v.KV == nil {
		r.Out = append(r.Out, `,"deleted":true}`...)
		return nil
	}
	r.Out = append(r.Out, `,"entry":`...)
	if err := kvjson.Entry(r, r.Key, v.KV, r.Push); err != nil {
		return err
	}
	r.Out = append(r.Out, '}')
	return r.Push()
}

// writeMessages begins the response to each kind of write.
var writeMessages = [...]string{
	kv.OpSet:     `{"message":"key set",`,
	kv.OpAcquire: `{"message":"lock acquired",`,
	kv.OpRelease: `{"message":"lock released",`,
	kv.OpDelete:  `{"message":"key deleted",`,
	kv.OpAdd:     `{`,
}

// appendWriteResponse appends the response to a write of one key.
func appendWriteResponse(r *api.Request, kind kv.OpKind, key []byte, res *kv.OpResult) {
	r.Out = append(r.Out, writeMessages[kind]...)
	r.Out = kvjson.AppendKey(r.Out, key)
	appendWriteResult(r, kind, res)
	r.Out = append(r.Out, '}')
}

// appendWriteResult appends the fields that a write returns, alone or in a transaction.
func appendWriteResult(r *api.Request, kind kv.OpKind, res *kv.OpResult) {
	switch kind {
	case kv.OpDeletePrefix:
		r.Out = jsonwire.AppendUintField(r.Out, `,"deleted":`, res.GetDeleted())
	case kv.OpDelete:
		r.Out = jsonwire.AppendBoolField(r.Out, `,"deleted":`, res.GetFound())
	case kv.OpAdd:
		r.Out = kvjson.AppendAdded(r.Out, res)
	default:
		r.Out = kvjson.AppendWritten(r.Out, res)
	}
}

// readLimit reads the parameter limit, which is 1 to most.
func readLimit(r *api.Request, otherwise, most int) (int, error) {
	limit, given, err := r.Query.Number("limit")
	switch {
	case !given:
		return otherwise, err
	case limit < 1 || limit > uint64(most):
		return 0, apierror.BadRequest("parameter limit must be from 1 to %d", most)
	}
	return int(limit), nil
}
