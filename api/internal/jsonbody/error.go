package jsonbody

import (
	"github.com/neogan74/konsul/api/service/apierror"
	"github.com/neogan74/konsul/client/wire"
)

// AppendError appends an error as a wire.Error. requestID may be empty.
func AppendError(dst []byte, e *apierror.Error, requestID string) []byte {
	doc := wire.Error{Text: e.Text, Code: e.Code, Session: e.Session, Field: e.Field, Removed: e.Removed, RequestID: requestID}
	for _, n := range e.Numbers {
		setNumber(&doc, n)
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

// setNumber sets the field that has the name of n. A new name needs a field in wire.Error.
func setNumber(doc *wire.Error, n apierror.Number) {
	fields := map[string]**uint64{
		"modify_index": &doc.ModifyIndex, "limit": &doc.Limit, "oldest_index": &doc.OldestIndex,
		"newest_index": &doc.NewestIndex, "op": &doc.Op, "line": &doc.Line, "offset": &doc.Offset,
		"kv": &doc.KV, "services": &doc.Services, "skipped": &doc.Skipped, "nodes": &doc.Nodes,
	}
	if field, ok := fields[n.Name]; ok {
		*field = &n.Value
	}
}
