// Package kvjson writes the JSON of keys and values in the native API's format, for
// responses and for events.
//
// These encoders are written by hand. With a library, a list costs the server twice the CPU time.
// They also send a large value in pieces: its JSON can be six times its size, and thousands of slow
// clients may get it at once.
package kvjson

import (
	"time"
	"unicode/utf8"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/jsonwire"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/service/admission"
)

// AppendKey appends the field "key", and "key_encoding" if the key is not UTF-8.
func AppendKey(dst, key []byte) []byte {
	dst, coded := jsonwire.AppendText(append(dst, `"key":`...), key)
	if coded {
		dst = append(dst, `,"key_encoding":"base64"`...)
	}
	return dst
}

// Record is a *record.KV, or the *kv.OpResult of a get.
type Record interface {
	GetValue() []byte
	GetCreateIndex() uint64
	GetModifyIndex() uint64
	GetFlags() uint64
	GetLockIndex() uint64
	GetSession() string
	GetTime() int64
	GetAuthor() string
}

// Fields appends the fields of a record to r.Out, each after a comma. It calls r.Push after each
// piece of the value.
func Fields(r *api.Request, rec Record) error {
	r.Out = append(r.Out, `,"value":`...)
	coded, err := Text(r, rec.GetValue(), r.Push)
	r.Out = appendAfterValue(r.Out, rec, coded)
	r.Out = AppendTimeAndAuthor(r.Out, record.WallTime(rec.GetTime()), rec.GetAuthor())
	return err
}

// AppendTimeAndAuthor appends the fields "time" and "author" of a change, each after a comma. It
// omits a zero time and an empty author.
func AppendTimeAndAuthor(dst []byte, t time.Time, author string) []byte {
	if !t.IsZero() {
		dst = t.UTC().AppendFormat(append(dst, `,"time":`...), `"`+wire.TimeLayout+`"`)
	}
	if author != "" {
		dst = jsonwire.AppendStringField(dst, `,"author":`, author)
	}
	return dst
}

func appendRecord(dst []byte, rec Record) []byte {
	dst, coded := jsonwire.AppendText(append(dst, `,"value":`...), rec.GetValue())
	return appendAfterValue(dst, rec, coded)
}

func appendAfterValue(dst []byte, rec Record, coded bool) []byte {
	if coded {
		dst = append(dst, `,"encoding":"base64"`...)
	}
	dst = jsonwire.AppendUintField(dst, `,"create_index":`, rec.GetCreateIndex())
	dst = jsonwire.AppendUintField(dst, `,"modify_index":`, rec.GetModifyIndex())
	dst = jsonwire.AppendUintField(dst, `,"flags":`, rec.GetFlags())
	if n := rec.GetLockIndex(); n != 0 {
		dst = jsonwire.AppendUintField(dst, `,"lock_index":`, n)
	}
	if s := rec.GetSession(); s != "" {
		dst = jsonwire.AppendStringField(dst, `,"session":`, s)
	}
	return dst
}

// Entry appends a key with its record to r.Out. It calls push after each piece of a large value.
func Entry(r *api.Request, key []byte, rec *record.KV, push func() error) error {
	return entry(r, key, rec, nil, push)
}

// entry takes the pieces of a large value from shared, unless that is nil.
func entry(r *api.Request, key []byte, rec *record.KV, shared *Pieces, push func() error) (err error) {
	r.Out = AppendKey(append(r.Out, '{'), key)
	if len(rec.GetValue()) <= piece {
		r.Out = appendRecord(r.Out, rec)
	} else {
		r.Out = append(r.Out, `,"value":`...)
		var coded bool
		if shared != nil {
			coded, err = shared.text(r, rec.Value)
		} else {
			coded, err = Text(r, rec.Value, push)
		}
		if err != nil {
			return err
		}
		r.Out = appendAfterValue(r.Out, rec, coded)
	}
	if left, expires := ExpiresIn(r, rec); expires {
		r.Out = jsonwire.AppendStringField(r.Out, `,"expires_in":`, left.String())
	}
	r.Out = AppendTimeAndAuthor(r.Out, record.WallTime(rec.GetTime()), rec.GetAuthor())
	r.Out = append(r.Out, '}')
	return nil
}

// ExpiresIn returns the rest of a key's TTL, if it has one. A response cannot have the deadline,
// because cluster time is no wall clock.
func ExpiresIn(r *api.Request, rec *record.KV) (left time.Duration, expires bool) {
	if rec.GetDeadline() == 0 {
		return 0, false
	}
	left = max(time.Duration(rec.Deadline-r.Caller().Now()), 0) // 0: the next tick deletes the key
	return left.Truncate(time.Millisecond), true
}

// Item appends a value of a batch to r.Out, as an object with the fields "value" and "encoding".
func Item(r *api.Request, value []byte) error {
	r.Out = append(r.Out, `{"value":`...)
	coded, err := Text(r, value, r.Push)
	if err != nil {
		return err
	}
	if coded {
		r.Out = append(r.Out, `,"encoding":"base64"`...)
	}
	r.Out = append(r.Out, '}')
	return r.Push()
}

// Text is like jsonwire.AppendText on r.Out. It calls push after each piece.
func Text(r *api.Request, b []byte, push func() error) (coded bool, err error) {
	if err := r.Ticket().Take(admission.Source, len(b)); err != nil {
		return false, err
	}
	coded = !utf8.Valid(b)
	r.Out = append(r.Out, '"')
	for len(b) > 0 {
		n := cutPiece(b, coded)
		r.Out = appendPiece(r.Out, b[:n], coded)
		b = b[n:]
		if err := push(); err != nil {
			return coded, err
		}
	}
	r.Out = append(r.Out, '"')
	return coded, nil
}
