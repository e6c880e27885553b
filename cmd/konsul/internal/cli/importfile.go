package cli

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/bounded"
)

// importSource is the input of an import in the format of /import, and shows the progress.
type importSource struct {
	in       io.Reader
	document io.Reader // nil before the first read
	// isFile is set if the input can be read twice.
	isFile bool
	meter  *gauge
}

// newImportSource reads a file or a stream. Standard input can be either.
func newImportSource(in io.Reader, progress io.Writer) *importSource {
	s := &importSource{in: in, meter: newGauge(progress, "sent", 0)}
	if file, ok := in.(*os.File); ok {
		if info, err := file.Stat(); err == nil && info.Mode().IsRegular() {
			s.isFile, s.meter.total = true, info.Size()
		}
	}
	return s
}

// endWith makes the reads of a stream end with ctx. A request does not return before the read of
// its body does, so a silent pipe would outlast an interrupt.
func (s *importSource) endWith(ctx context.Context) {
	if s.isFile {
		return
	}
	in := struct{ io.Reader }{s.in} // WriteTo could copy all of it at once
	r, w := io.Pipe()
	s.in = r
	context.AfterFunc(ctx, func() { w.CloseWithError(context.Cause(ctx)) })
	go func() {
		_, err := io.Copy(w, in)
		w.CloseWithError(err)
	}()
}

// Read implements io.Reader.
func (s *importSource) Read(p []byte) (n int, err error) {
	if s.document == nil {
		s.document, err = importDocument(io.TeeReader(s.in, s.meter))
		if err != nil {
			return 0, err
		}
	}
	return s.document.Read(p)
}

// Seek implements io.Seeker for the positions of a file at which a document starts.
func (s *importSource) Seek(offset int64, whence int) (int64, error) {
	if !s.isFile {
		return 0, errors.ErrUnsupported
	}
	s.document, s.meter.n = nil, 0
	return s.in.(*os.File).Seek(offset, whence)
}

// importDocument returns the document in r in the format of /import. A JSON array is the output of
// `consul kv export`, and is translated while it is read. Everything else is passed on as it is.
func importDocument(r io.Reader) (io.Reader, error) {
	in := bufio.NewReader(r)
	head, err := in.Peek(3)
	if bytes.Equal(head, []byte("\xef\xbb\xbf")) { // a byte order mark
		_, err = in.Discard(len(head))
	}
	for err == nil || errors.Is(err, io.EOF) {
		var c byte
		c, err = in.ReadByte()
		if err != nil {
			break
		}
		if bytes.IndexByte([]byte(" \t\r\n"), c) >= 0 {
			continue
		}
		err = in.UnreadByte()
		if err == nil && c == '[' {
			records := &bounded.Records{In: in, Limit: wire.MaxImportRecordBytes}
			return &consulExport{records: records, in: jsontext.NewDecoder(records)}, nil
		}
		break
	}
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	return in, nil
}

// consulExport translates the output of `consul kv export` to a document for /import. Each key gets
// a line of its own, so the line in an error is the number of the key.
type consulExport struct {
	records *bounded.Records
	in      *jsontext.Decoder
	out     bytes.Buffer
	count   int
	begun   bool
	ended   bool
}

// invalidExportError means that the input is not a valid output of `consul kv export`.
type invalidExportError struct{ error }

// isReadError reports whether err comes from the file or pipe, and not from its content.
func isReadError(err error) bool {
	_, ok := errors.AsType[*fs.PathError](err)
	return ok
}

// Read implements io.Reader.
func (x *consulExport) Read(p []byte) (int, error) {
	for x.out.Len() == 0 {
		if x.ended {
			return 0, io.EOF
		}
		x.records.Next()
		err := x.next()
		if isReadError(err) {
			return 0, err
		}
		if err != nil {
			return 0, invalidExportError{err}
		}
	}
	return x.out.Read(p)
}

// next translates the next element of the array.
func (x *consulExport) next() error {
	if !x.begun {
		x.begun = true
		x.out.WriteString(`{"kv":{`)
		_, err := x.in.ReadToken() // the bracket
		return err
	}
	if kind := x.in.PeekKind(); kind == jsontext.KindEndArray || kind == jsontext.KindInvalid {
		x.ended = true
		x.out.WriteString("}}")
		_, err := x.in.ReadToken()
		if isReadError(err) {
			return err
		}
		if err != nil {
			return fmt.Errorf("the array of keys is not complete: %s", jsonProblem(err))
		}
		if _, err := x.in.ReadToken(); !errors.Is(err, io.EOF) {
			return errors.New("unexpected data after the array of keys")
		}
		return nil
	}
	var record struct {
		Key   *string
		Flags uint64
		Value []byte
		// These fields of an export, or of a list from /v1/kv, have a meaning only in Consul.
		Namespace, Partition, Session       string
		CreateIndex, ModifyIndex, LockIndex uint64
	}
	element, err := x.in.ReadValue()
	if isTooLarge(err) {
		return fmt.Errorf("key %d of the array is too large: a value may have %d bytes", x.count+1, client.MaxValueLen)
	}
	if isReadError(err) {
		return err
	}
	if err == nil {
		// Unknown and repeated fields are errors, or a misspelt "value" would empty the key.
		err = jsonv2.Unmarshal(element, &record,
			jsonv2.RejectUnknownMembers(true), jsonv2.MatchCaseInsensitiveNames(true))
	}
	if err != nil {
		return fmt.Errorf("key %d of the array: %s", x.count+1, jsonProblem(err))
	}
	if record.Key == nil {
		return fmt.Errorf("element %d of the array has no key: an array must be the output of `consul kv export`",
			x.count+1)
	}
	if x.count > 0 {
		x.out.WriteString(",\n")
	}
	x.count++
	return x.write(*record.Key, importedValue{Value: record.Value, Encoding: "base64", Flags: record.Flags})
}

// importedValue is a value in a document for /import.
type importedValue struct {
	Value    []byte `json:"value"`
	Encoding string `json:"encoding"`
	Flags    uint64 `json:"flags,omitempty"`
}

func (x *consulExport) write(key string, value importedValue) error {
	if value.Value == nil {
		value.Value = []byte{} // nil would be null
	}
	name, err := json.Marshal(key)
	if err != nil {
		return err
	}
	text, err := json.Marshal(value)
	if err != nil {
		return err
	}
	x.out.Write(name)
	x.out.WriteByte(':')
	x.out.Write(text)
	return nil
}
