package native

import (
	"cmp"
	"net/http"
	"slices"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/internal/kvjson"
	"github.com/neogan74/konsul/client/wire/kvproto"
	"github.com/neogan74/konsul/internal/jsonwire"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/service/admission"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/kv"
	"github.com/neogan74/konsul/service/permission"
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
		{Method: http.MethodPut, Pattern: api.KeyPattern, Serve: h.put, Permission: writeKey, TakesMessage: true},
		{Method: http.MethodPost, Pattern: api.KeyPattern, Serve: h.put, Permission: writeKey, TakesMessage: true},
		{Method: http.MethodDelete, Pattern: api.KeyPattern, Serve: h.delete, Permission: writeKey, TakesMessage: true},
		{Method: http.MethodGet, Pattern: "/kv", Serve: h.list, Permission: permission.OnEach(acl.List, acl.Keys)},
		{Method: http.MethodGet, Pattern: "/changes", Serve: h.changes, Permission: read},
		{Method: http.MethodDelete, Pattern: "/kv", Serve: h.deletePrefix, Permission: write, TakesMessage: true},
		{Method: http.MethodPost, Pattern: "/add", Serve: h.add, Permission: write, TakesMessage: true},
		{Method: http.MethodPost, Pattern: "/undo", Serve: h.undo, Permission: write, TakesMessage: true},
		{Method: http.MethodPost, Pattern: "/rollback", Serve: h.rollback, Permission: write, TakesMessage: true},
		// enough for a dry run
		{Method: http.MethodPost, Pattern: "/apply", Serve: h.apply, Permission: read, TakesMessage: true},
		{Method: http.MethodPost, Pattern: "/copy", Serve: h.copy, Permission: read, TakesMessage: true},
		{Method: http.MethodGet, Pattern: "/diff", Serve: h.diff, Permission: read},
		{Method: http.MethodPost, Pattern: "/batch/set", Serve: h.batchSet, Permission: write, TakesMessage: true},
		{Method: http.MethodPost, Pattern: "/batch/get", Serve: h.batchGet, Permission: read, ReadOnly: true},
		{
			Method:       http.MethodPost,
			Pattern:      "/batch/delete",
			Serve:        h.batchDelete,
			Permission:   write,
			TakesMessage: true,
		},
		// ReadOnly, because each write is authorized and audited as a request to its own route.
		{Method: http.MethodPost, Pattern: "/bulk", Serve: h.bulk, Permission: read, ReadOnly: true},
		{Method: http.MethodPost, Pattern: "/txn", Serve: h.txn, Permission: read, TakesMessage: true},
	}
}

// get handles GET /kv/{key}.
func (h kvHandlers) get(r *api.Request) error {
	o := readOptions(r)
	raw := r.Query.Flag("raw")
	if err := cmp.Or(apierror.CheckKey("key", r.Key), r.Query.Done()); err != nil {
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
	return sendEntry(r, entry)
}

// usualFields is the usual size in bytes of a key's JSON without the key and the value. A buffer
// with this much space need not grow several times.
const usualFields = 160

func sendEntry(r *api.Request, entry *record.KV) error {
	protobuf := r.Negotiate()
	if protobuf {
		if err := pushProtobufEntry(r, r.Key, entry); err != nil {
			return err
		}
		return endProtobuf(r, &kvproto.GetResponse{Complete: true})
	}
	r.Out = slices.Grow(r.Out, len(r.Key)+min(len(entry.Value), admission.SmallSize)+usualFields)
	if err := kvjson.Entry(r, r.Key, entry, r.Push); err != nil {
		return err
	}
	return r.End()
}

var writeMessages = map[kv.OpKind]string{
	kv.OpSet:     "key set",
	kv.OpAcquire: "lock acquired",
	kv.OpRelease: "lock released",
	kv.OpDelete:  "key deleted",
}

// appendWriteResponse appends the response to a write of one key.
func appendWriteResponse(r *api.Request, kind kv.OpKind, key []byte, res *kv.OpResult) {
	r.Out = append(slices.Grow(r.Out, len(key)+usualFields), '{')
	if message := writeMessages[kind]; message != "" {
		r.Out = append(jsonwire.AppendStringField(r.Out, `"message":`, message), ',')
	}
	r.Out = kvjson.AppendWritten(r.Out, kind, key, res)
}

// readLimit reads the parameter limit, which is 1 to most.
func readLimit(r *api.Request, otherwise, most int) int {
	limit, given := r.Query.Number("limit")
	if !given {
		return otherwise
	}
	if limit < 1 || limit > uint64(most) {
		r.Query.Refuse("parameter limit must be from 1 to %d", most)
	}
	return int(limit)
}
