// Package kvproto encodes and decodes the messages of kv.proto, for the server and the client.
//
// It is written by hand, because the client must import no other module (see .golangci.yml).
// Generated code would also copy each value, need a whole response in memory, and allocate before
// any limit is checked. The tests in test/api compare it with generated code.
//
// Decoded bytes share the memory of their input.
//
// This package is not meant for other modules: its API may change in any release.
package kvproto

import (
	"encoding/binary"
	"errors"
	"fmt"
	"unicode/utf8"
)

// ContentType is the media type of the messages.
const ContentType = "application/protobuf"

// A field begins with a tag, which has the field's number above one of these wire types.
const (
	typeVarint  = 0
	typeFixed64 = 1
	typeBytes   = 2
	typeFixed32 = 5

	typeBits = 3
	typeMask = 1<<typeBits - 1
)

// appendUint appends a number. Like all functions that append, it is for the fields 1 to 15, whose
// tag is one byte.
func appendUint(dst []byte, field byte, n uint64) []byte {
	return binary.AppendUvarint(append(dst, field<<typeBits|typeVarint), n)
}

func appendNonZero(dst []byte, field byte, n uint64) []byte {
	if n == 0 {
		return dst
	}
	return appendUint(dst, field, n)
}

func appendBool(dst []byte, field byte, b bool) []byte {
	if b {
		return appendUint(dst, field, 1)
	}
	return appendUint(dst, field, 0)
}

// appendLength begins a field whose n bytes the caller appends.
func appendLength(dst []byte, field byte, n int) []byte {
	return binary.AppendUvarint(append(dst, field<<typeBits|typeBytes), uint64(n))
}

func appendBytes[T ~string | ~[]byte](dst []byte, field byte, b T) []byte {
	return append(appendLength(dst, field, len(b)), b...)
}

func appendNonEmpty(dst []byte, field byte, s string) []byte {
	if s == "" {
		return dst
	}
	return appendBytes(dst, field, s)
}

// headSize is the usual size in bytes of a message without its value. A buffer of this size stays
// on the stack.
const headSize = 192

// reader iterates over the fields of a message. It stops at the first error.
type reader struct {
	rest []byte
	err  error
	seen uint64 // a bit for each argument of once

	// The current field has either a number or content.
	field, wireType uint64
	number          uint64
	content         []byte
}

var errIncomplete = errors.New("a field is incomplete, or a number has more than 64 bits")

// next reads a field, and reports whether there is one.
func (r *reader) next() bool {
	if r.err != nil || len(r.rest) == 0 {
		return false
	}
	tag := r.takeVarint()
	r.field, r.wireType = tag>>typeBits, tag&typeMask
	switch r.wireType {
	case typeVarint:
		r.number = r.takeVarint()
	case typeBytes:
		r.content = r.take(r.takeVarint())
	case typeFixed64:
		r.take(8)
	case typeFixed32:
		r.take(4)
	default:
		r.refuse("has an unsupported wire type")
	}
	return r.err == nil
}

func (r *reader) takeVarint() uint64 {
	n, size := binary.Uvarint(r.rest)
	if size <= 0 {
		r.fail(errIncomplete)
		return 0
	}
	r.rest = r.rest[size:]
	return n
}

func (r *reader) take(n uint64) []byte {
	if n > uint64(len(r.rest)) {
		r.fail(errIncomplete)
		return nil
	}
	b := r.rest[:n:n]
	r.rest = r.rest[n:]
	return b
}

// fail keeps the first error that is not nil.
func (r *reader) fail(err error) {
	if r.err == nil {
		r.err = err
	}
}

func (r *reader) refuse(problem string) { r.fail(fmt.Errorf("field %d %s", r.field, problem)) }

// once refuses the current field if once was called with the same number before.
func (r *reader) once(field uint64) {
	if r.seen&(1<<field) != 0 {
		r.refuse("replaces an earlier field")
	}
	r.seen |= 1 << field
}

func (r *reader) uint() uint64 {
	if r.wireType != typeVarint {
		r.refuse("must be a varint")
		return 0
	}
	return r.number
}

// bytes returns nil only after an error.
func (r *reader) bytes() []byte {
	if r.wireType != typeBytes {
		r.refuse("must be length-delimited")
		return nil
	}
	return r.content
}

func (r *reader) string() string {
	b := r.bytes()
	if !utf8.Valid(b) {
		r.refuse("must be UTF-8")
	}
	return string(b)
}
