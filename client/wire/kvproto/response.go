package kvproto

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"
)

// GetResponse, Page and BulkResults use the same numbers, so ReadResponse reads all of them.
const (
	responseMessages = 1
	responseKeys     = 2
	responseNext     = 3
	responseComplete = 15
)

// Entry is the message Entry.
type Entry struct {
	Key, Value                                 []byte
	CreateIndex, ModifyIndex, Flags, LockIndex uint64
	Session, Author                            string
	// Expires says whether ExpiresIn is present.
	Expires   bool
	ExpiresIn time.Duration
	Time      time.Time
	Prefix    bool
}

// appendHead appends all of the message but the bytes of the value.
func (e *Entry) appendHead(dst []byte) []byte {
	dst = appendBytes(dst, 1, e.Key)
	dst = appendNonZero(dst, 2, e.CreateIndex)
	dst = appendNonZero(dst, 3, e.ModifyIndex)
	dst = appendNonZero(dst, 4, e.Flags)
	dst = appendNonZero(dst, 5, e.LockIndex)
	dst = appendNonEmpty(dst, 6, e.Session)
	if e.Expires {
		dst = appendUint(dst, 7, uint64(e.ExpiresIn))
	}
	if !e.Time.IsZero() {
		dst = appendUint(dst, 8, uint64(e.Time.UnixMicro())) //nolint:forbidigo // a date
	}
	dst = appendNonEmpty(dst, 9, e.Author)
	if e.Prefix {
		dst = appendBool(dst, 10, true)
	}
	return appendLength(dst, 11, len(e.Value))
}

// DecodeEntry decodes an Entry. Its value is not nil.
func DecodeEntry(b []byte) (e Entry, err error) {
	e.Value = []byte{}
	r := reader{rest: b}
	for r.next() {
		switch r.field {
		case 1:
			e.Key = r.bytes()
		case 2:
			e.CreateIndex = r.uint()
		case 3:
			e.ModifyIndex = r.uint()
		case 4:
			e.Flags = r.uint()
		case 5:
			e.LockIndex = r.uint()
		case 6:
			e.Session = r.string()
		case 7:
			e.Expires = true
			e.ExpiresIn = time.Duration(r.uint())
		case 8:
			e.Time = time.UnixMicro(int64(r.uint())).UTC()
		case 9:
			e.Author = r.string()
		case 10:
			e.Prefix = r.uint() != 0
		case 11:
			e.Value = r.bytes()
		}
	}
	return e, r.err
}

// BeginEntry appends an entry to a GetResponse or a Page, except for e.Value. The caller appends
// that next, and can send it in pieces.
func BeginEntry(dst []byte, e *Entry) []byte {
	head := e.appendHead(make([]byte, 0, headSize))
	dst = appendLength(dst, responseMessages, len(head)+len(e.Value))
	return append(dst, head...)
}

// AppendKey appends a key to a Page.
func AppendKey(dst, key []byte) []byte { return appendBytes(dst, responseKeys, key) }

// AppendNext appends the cursor to a Page.
func AppendNext(dst, next []byte) []byte { return appendBytes(dst, responseNext, next) }

// AppendComplete ends a response.
func AppendComplete(dst []byte) []byte { return appendBool(dst, responseComplete, true) }

// Outcome is a BulkResult without its body.
type Outcome struct {
	Status int
	Index  uint64
	// RetryAfter is in seconds.
	RetryAfter int
}

// The fields with the body of a BulkResult.
const (
	resultEntry = 4
	resultJSON  = 5
)

// BeginEntryResult appends the result of a get to BulkResults. The caller appends e.Value next.
func BeginEntryResult(dst []byte, o Outcome, e *Entry) []byte {
	head := e.appendHead(make([]byte, 0, headSize))
	dst = beginResult(dst, o, resultEntry, len(head)+len(e.Value))
	return append(dst, head...)
}

// BeginJSONResult appends another result to BulkResults. The caller appends n bytes of JSON next.
func BeginJSONResult(dst []byte, o Outcome, n int) []byte { return beginResult(dst, o, resultJSON, n) }

func beginResult(dst []byte, o Outcome, bodyField byte, n int) []byte {
	head := make([]byte, 0, headSize)
	head = appendUint(head, 1, uint64(o.Status))
	head = appendNonZero(head, 2, o.Index)
	head = appendNonZero(head, 3, uint64(o.RetryAfter))
	head = appendLength(head, bodyField, n)
	dst = appendLength(dst, responseMessages, len(head)+n)
	return append(dst, head...)
}

// Result is the message BulkResult. It has either an encoded Entry, or JSON.
type Result struct {
	Outcome
	Entry, JSON []byte
}

// DecodeResult decodes a BulkResult.
func DecodeResult(b []byte) (res Result, err error) {
	r := reader{rest: b}
	for r.next() {
		switch r.field {
		case 1:
			res.Status = int(r.uint())
		case 2:
			res.Index = r.uint()
		case 3:
			res.RetryAfter = int(r.uint())
		case resultEntry:
			res.Entry = r.bytes()
		case resultJSON:
			res.JSON = r.bytes()
		}
	}
	return res, r.err
}

// Response is a GetResponse, a Page or BulkResults.
type Response struct {
	// Messages has the encoded entries or results. Each has its own memory, so a value need not be
	// copied again, and does not keep the whole response alive.
	Messages [][]byte
	Keys     []string
	Next     string
}

// maxField bounds what a damaged length can allocate, in bytes. The largest field is the result of
// a transaction, with about 1 MiB of keys and six bytes of JSON for each byte.
const maxField = 16 << 20

var buffers = sync.Pool{New: func() any { return bufio.NewReaderSize(nil, 32<<10) }}

// ReadResponse reads body to its end. The error is io.ErrUnexpectedEOF if the response is cut off.
func ReadResponse(body io.Reader) (*Response, error) {
	in := buffers.Get().(*bufio.Reader)
	defer buffers.Put(in)
	defer in.Reset(nil) // the pool must not keep the connection
	in.Reset(body)
	resp := new(Response)
	for {
		field, content, err := readField(in)
		if errors.Is(err, io.EOF) {
			return nil, io.ErrUnexpectedEOF
		}
		if err != nil {
			return nil, err
		}
		switch field {
		case responseMessages:
			resp.Messages = append(resp.Messages, content)
		case responseKeys:
			resp.Keys = append(resp.Keys, string(content))
		case responseNext:
			resp.Next = string(content)
		case responseComplete:
			return resp, readEnd(in)
		}
	}
}

// readField returns the number of the next field, and its content unless it is a varint.
func readField(in *bufio.Reader) (field uint64, content []byte, err error) {
	tag, err := binary.ReadUvarint(in)
	if err != nil {
		return 0, nil, err
	}
	field = tag >> typeBits
	var size uint64
	switch tag & typeMask {
	case typeVarint:
		_, err = binary.ReadUvarint(in)
	case typeBytes:
		size, err = binary.ReadUvarint(in)
	case typeFixed64:
		size = 8
	case typeFixed32:
		size = 4
	default:
		err = fmt.Errorf("field %d has an unsupported wire type", field)
	}
	if err != nil {
		return 0, nil, err
	}
	if size > maxField {
		return 0, nil, fmt.Errorf("field %d has more than %d bytes", field, maxField)
	}
	content = make([]byte, size)
	_, err = io.ReadFull(in, content)
	return field, content, err
}

// readEnd expects the end of the body. net/http reuses the connection only after that.
func readEnd(in *bufio.Reader) error {
	_, err := in.ReadByte()
	switch {
	case errors.Is(err, io.EOF):
		return nil
	case err == nil:
		return errors.New("data follows the last field")
	}
	return err
}
