// Package jsonbody reads and writes the JSON of the native API.
//
// Requests are strict, because a misspelt or empty cas must not become an unconditional write.
// Names are case-sensitive. Unknown and repeated names, null, invalid UTF-8 and lone surrogates are
// errors.
//
// This package is not meant for other modules: its API may change in any release.
package jsonbody

import (
	"bytes"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"mime"
	"reflect"
	"strings"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/registry"
)

// Limits bounds a document, and with it the memory that decoding takes.
type Limits struct {
	// Subject names the document in errors.
	Subject string
	// Bytes bounds the document, and Elements each array and object in it.
	Bytes, Elements int
	// AllowNull makes null inside the document equal to a missing value.
	AllowNull bool
}

// Small has the limits of a request without keys or values.
var Small = Limits{Subject: "request", Bytes: 64 << 10, Elements: 1024}

// Admin has the limits of a request about the cluster, tokens or backups. None of them has a
// condition, and Bytes bounds the rules of a policy.
var Admin = Limits{Subject: "request", Bytes: 64 << 10, Elements: 64 << 10, AllowNull: true}

// Read decodes the body of r into v.
func Read(r *api.Request, l Limits, v any) error {
	if err := CheckType(r); err != nil {
		return err
	}
	if err := r.ReadJSON(l.Subject, l.Bytes); err != nil {
		return err
	}
	return unmarshal(r.Body, l, v)
}

// CheckType refuses a content type that is not JSON, missing or curl's default.
func CheckType(r *api.Request) error {
	if t := r.HTTP().Header.Get("Content-Type"); !IsJSON(t) && !IsUnspecified(t) {
		return api.Unsupported("content type %q is not supported: send application/json", t)
	}
	return nil
}

// IsJSON reports whether a content type is application/json.
func IsJSON(contentType string) bool { return hasType(contentType, "application/json") }

// IsUnspecified reports whether a content type is missing or the default of curl -d.
func IsUnspecified(contentType string) bool {
	return contentType == "" || hasType(contentType, "application/x-www-form-urlencoded")
}

func hasType(contentType, want string) bool {
	if contentType == want {
		return true
	}
	if len(contentType) < len(want) || !strings.EqualFold(contentType[:len(want)], want) {
		return false // without the allocations of the parser
	}
	mediaType, _, err := mime.ParseMediaType(contentType)
	return err == nil && mediaType == want
}

// Unmarshal decodes a document into v. It checks the number of elements before it allocates any.
func Unmarshal(b []byte, maxElements int, v any) error {
	if _, err := api.CountJSON(b); err != nil {
		return err
	}
	return unmarshal(b, Limits{Elements: maxElements}, v)
}

func unmarshal(b []byte, l Limits, v any) error {
	if err := check(b, l); err != nil {
		return err
	}
	return Explain(json.Unmarshal(b, v, json.RejectUnknownMembers(true)))
}

// check refuses null, which the library accepts for every type, and documents beyond the limits.
func check(b []byte, l Limits) error {
	d := jsontext.NewDecoder(bytes.NewBuffer(b)) // the decoder does not copy a bytes.Buffer
	for {
		token, err := d.ReadToken()
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return Explain(err)
		case token.Kind() == 'n' && (!l.AllowNull || d.StackDepth() == 0):
			return apierror.BadRequest("malformed JSON: %s is null: give a value, or omit it", field(d.StackPointer()))
		}
		// Only the end of a value is a complete element of the innermost array or object.
		kind, n := d.StackIndex(d.StackDepth())
		if kind == '{' {
			n /= 2
		}
		if n > int64(l.Elements) {
			return tooMany(d.StackPointer().Parent(), l.Elements)
		}
	}
}

// tooMany returns the error for an array or object with more than limit elements. It reports the
// limit of the field if that is lower, because the request must also meet that one.
func tooMany(at jsontext.Pointer, limit int) error {
	if own := registry.ListLimit(at.LastToken()); own > 0 {
		limit = min(limit, own)
	}
	return apierror.TooLarge("number of elements in "+field(at), limit)
}

// Explain turns an error of the JSON library into one for the client. It returns nil for nil.
func Explain(err error) error {
	if err == nil {
		return nil
	}
	if e, ok := errors.AsType[*apierror.Error](err); ok {
		return e
	}
	if e, ok := errors.AsType[*jsontext.SyntacticError](err); ok {
		return apierror.BadRequest("malformed JSON: %v in %s at byte %d", e.Err, field(e.JSONPointer), e.ByteOffset)
	}
	e, ok := errors.AsType[*json.SemanticError](err)
	switch {
	case !ok:
		return apierror.BadRequest("malformed JSON: %v", err)
	case errors.Is(e.Err, json.ErrUnknownName):
		return apierror.BadRequest("malformed JSON: unknown field %s", field(e.JSONPointer))
	case e.GoType == reflect.TypeFor[wire.Duration]() && e.JSONKind != '"':
		return apierror.BadRequest(`malformed JSON: %s: must be a duration with a unit, in quotes, such as "30s"`,
			field(e.JSONPointer))
	case e.Err != nil:
		return apierror.BadRequest("malformed JSON: %s: %.200v", field(e.JSONPointer), e.Err)
	}
	return apierror.BadRequest("malformed JSON: %s has the wrong type%s", field(e.JSONPointer), expected(e.GoType))
}

// expected returns the end of an error that names the JSON type for t; "" if it is not known.
func expected(t reflect.Type) string {
	if t == nil {
		return ""
	}
	switch t.Kind() {
	case reflect.String:
		return ": it must be a string"
	case reflect.Bool:
		return ": it must be true or false"
	case reflect.Int, reflect.Int64, reflect.Uint32, reflect.Uint64:
		return ": it must be a whole number"
	case reflect.Slice:
		return ": it must be an array"
	case reflect.Map, reflect.Struct:
		return ": it must be an object"
	}
	return ""
}

// field names a place in a document.
func field(p jsontext.Pointer) string {
	if p == "" {
		return "the document"
	}
	return fmt.Sprintf("%.200q", strings.ReplaceAll(string(p[1:]), "/", "."))
}

// Append appends the JSON of v. Maps are sorted, and invalid UTF-8 is replaced.
func Append(dst []byte, v any) ([]byte, error) {
	buf := bytes.NewBuffer(dst)
	if err := json.MarshalWrite(buf, v, json.Deterministic(true), jsontext.AllowInvalidUTF8(true)); err != nil {
		return dst, fmt.Errorf("encoding the response: %w", err)
	}
	return buf.Bytes(), nil
}

// Send responds with the JSON of v.
func Send(r *api.Request, status int, v any) (err error) {
	r.Out, err = Append(r.Out[:0], v)
	if err != nil {
		return err
	}
	return r.SendJSON(status)
}
