package jsonbody

import (
	"github.com/neogan74/konsul/client/wire"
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
