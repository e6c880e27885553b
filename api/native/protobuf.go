package native

import (
	"errors"
	"net/http"
	"slices"
	"strconv"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/internal/kvjson"
	"github.com/neogan74/konsul/client/wire/kvproto"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/service/admission"
	"github.com/neogan74/konsul/service/apierror"
)

// readOperations decodes a bulk request or a transaction from JSON or protobuf. count and decode
// are the functions of package kvproto for its message.
func readOperations[T any](r *api.Request, in *T, count func([]byte) int, decode func([]byte, int, *T) error) error {
	if !r.HasProtobuf() {
		return readBody(r, txnLimits, in)
	}
	if err := r.Query.Done(); err != nil {
		return err
	}
	if err := r.ReadProtobuf(txnLimits.Subject, txnLimits.Bytes, count); err != nil {
		return err
	}
	err := decode(r.Body, txnLimits.Elements, in)
	if tooMany, ok := errors.AsType[*kvproto.TooManyError](err); ok {
		return apierror.TooLarge("number of elements in "+strconv.Quote(tooMany.Field), txnLimits.Elements)
	}
	if err != nil {
		return apierror.BadRequest("malformed protobuf: %v", err)
	}
	return nil
}

// protobufEntry converts a record. rec is nil for a folder of a list.
func protobufEntry(r *api.Request, key []byte, rec *record.KV) kvproto.Entry {
	if rec == nil {
		return kvproto.Entry{Key: key, Prefix: true}
	}
	expiresIn, expires := kvjson.ExpiresIn(r, rec)
	return kvproto.Entry{
		Key: key, Value: rec.Value, CreateIndex: rec.CreateIndex, ModifyIndex: rec.ModifyIndex, Flags: rec.Flags,
		LockIndex: rec.LockIndex, Session: rec.Session, Expires: expires, ExpiresIn: expiresIn,
		Time: record.WallTime(rec.Time), Author: rec.Author,
	}
}

// pushProtobufEntry appends an entry to the response to a get or a list.
func pushProtobufEntry(r *api.Request, key []byte, rec *record.KV) error {
	entry := protobufEntry(r, key, rec)
	r.Out = kvproto.BeginEntry(r.Out, &entry)
	return pushContent(r, entry.Value)
}

// pushContent appends the content of a field that has begun. It sends large content in pieces, so
// a slow client does not keep a second copy in memory.
func pushContent(r *api.Request, content []byte) error {
	_ = r.Ticket().Take(admission.Source, len(content)) // never fails
	if len(content) == 0 {
		return pushProtobuf(r)
	}
	if len(r.Out) > api.ChunkSize/4 && cap(r.Out) < api.ChunkSize { // append would take many steps
		r.Out = slices.Grow(r.Out, api.ChunkSize)
	}
	for piece := range slices.Chunk(content, api.ChunkSize) {
		r.Out = append(r.Out, piece...)
		if err := pushProtobuf(r); err != nil {
			return err
		}
	}
	return nil
}

func pushProtobuf(r *api.Request) error { return r.PushAs(http.StatusOK, api.Protobuf) }

func endProtobuf(r *api.Request) error {
	r.Out = kvproto.AppendComplete(r.Out)
	return r.EndAs(http.StatusOK, api.Protobuf)
}
