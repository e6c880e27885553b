package jsonbody

import (
	"net/http"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/jsonwire"
	"github.com/neogan74/konsul/service/apierror"
)

// AppendError appends an error as a wire.Error. requestID may be empty.
func AppendError(dst []byte, e *apierror.Error, requestID string) []byte {
	doc := wire.Error{
		Text: e.Text, Code: e.Code, Session: e.Session, Field: e.Field, Removed: e.Removed, RequestID: requestID,
		ModifyIndex: e.ModifyIndex, Limit: e.Limit, OldestIndex: e.OldestIndex, NewestIndex: e.NewestIndex, Op: e.Op,
		Line: e.Line, Offset: e.Offset, KV: e.KV, Services: e.Services, Skipped: e.Skipped, Nodes: e.Nodes,
		Index: e.Index,
	}
	if e.Wait > 0 {
		doc.Wait = e.Wait.String()
	}
	if !e.OldestTime.IsZero() {
		doc.OldestTime = wire.FormatTime(e.OldestTime)
	}
	if e.Key != nil {
		text, encoding := wire.Encode(e.Key)
		doc.Key = new(string(text))
		doc.KeyEncoding = encoding
	}
	dst, _ = Append(dst, &doc) // strings and numbers cannot fail
	return dst
}

// SendWithheld responds with an error that also has the fields of a result, which name the keys.
func SendWithheld[Result wire.RolledBack | wire.Applied | wire.Imported](r *api.Request, result Result) error {
	r.Out = jsonwire.Open(r.Out[:0], &wire.Error{
		Code: wire.CodeWithheld,
		Text: "nothing is written, because keys have changed since, are locked or have expired: " +
			"see conflict_keys and skipped_keys",
	})
	r.Out = jsonwire.Close(r.Out, result)
	return r.SendJSON(http.StatusConflict)
}
