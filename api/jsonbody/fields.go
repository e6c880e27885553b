package jsonbody

import (
	"bytes"
	"encoding/json/jsontext"
	"errors"
	"io"
	"strconv"
	"sync"

	"github.com/neogan74/konsul/service/apierror"
)

// Field is a field of an object. Name and the result of Text may point into the document.
type Field struct {
	Name  []byte
	value jsontext.Value
}

// Text returns the value if it is a string. The result is not nil.
func (f Field) Text() ([]byte, error) {
	if f.value.Kind() != '"' {
		return nil, f.Invalid("must be a string")
	}
	return unquote(f.value), nil
}

// Uint returns the value if it is a whole number from 0 on.
func (f Field) Uint() (uint64, error) {
	n, err := strconv.ParseUint(string(f.value), 10, 64)
	if err != nil {
		return 0, f.Invalid("must be a whole number from 0 on")
	}
	return n, nil
}

// Invalid returns the error for a problem of the field.
func (f Field) Invalid(problem string) error {
	return apierror.BadRequest("malformed JSON: field %.200q %s", f.Name, problem)
}

type decoder struct {
	jsontext.Decoder
	in bytes.Buffer
}

var decoders = sync.Pool{New: func() any { return new(decoder) }}

// Fields visits the fields of a document that is one object without nested objects or arrays.
// visit must refuse unknown names.
//
// It is for the put of a key, where the reflection and the copies of Unmarshal would add a quarter
// to the time of the handler. Other requests use Unmarshal.
func Fields(b []byte, visit func(Field) error) error {
	d := decoders.Get().(*decoder)
	defer func() {
		d.reset(nil) // the pool must not keep the document
		decoders.Put(d)
	}()
	d.reset(b)
	if t, _ := d.ReadToken(); t.Kind() != '{' {
		return apierror.BadRequest("malformed JSON: the document must be an object")
	}
	for d.PeekKind() != '}' {
		name, err := d.next(b)
		if err != nil {
			return err
		}
		if kind := d.PeekKind(); kind == '{' || kind == '[' { // the decoder would store all names in it
			return Field{Name: unquote(name)}.Invalid("must not be an object or an array")
		}
		value, err := d.next(b)
		if err != nil {
			return err
		}
		if err := visit(Field{unquote(name), value}); err != nil {
			return err
		}
	}
	if _, err := d.ReadToken(); err != nil {
		return Explain(err)
	}
	if _, err := d.ReadToken(); !errors.Is(err, io.EOF) {
		return apierror.BadRequest("malformed JSON: there is data after the object")
	}
	return nil
}

func (d *decoder) reset(b []byte) {
	d.in = *bytes.NewBuffer(b)
	d.Reset(&d.in)
}

// next returns the next value as a part of the document b, so that it stays valid.
func (d *decoder) next(b []byte) (jsontext.Value, error) {
	v, err := d.ReadValue()
	if err != nil {
		return nil, Explain(err)
	}
	end := int(d.InputOffset())
	return b[end-len(v) : end], nil
}

// unquote returns the text of a string that the decoder has validated.
func unquote(v jsontext.Value) []byte {
	if bytes.IndexByte(v, '\\') < 0 {
		return v[1 : len(v)-1]
	}
	text, _ := jsontext.AppendUnquote(nil, v)
	return text
}
