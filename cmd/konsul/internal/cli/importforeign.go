package cli

import (
	"bytes"
	"encoding/base64"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"strconv"
	"unicode/utf8"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/bounded"
	"github.com/neogan74/konsul/internal/textfile"
)

// translator turns the export of another store into a document for /import while it is read. Each
// key gets a line of its own, so the line in an error of the node is the number of the key.
type translator struct {
	records *bounded.Records
	in      *jsontext.Decoder
	// next translates a further part of the input; nil after the last.
	next func() error
	out  bytes.Buffer
	// held keeps the output back.
	held bool
	// count is the number of keys that were read. hasKeys is set if the output has one of them.
	count   int
	hasKeys bool
}

func newTranslator(r io.Reader) *translator {
	x := &translator{records: &bounded.Records{In: textfile.NewReader(r), Limit: wire.MaxImportRecordBytes}}
	x.in = jsontext.NewDecoder(x.records)
	x.out.WriteString(`{"kv_base64":{`)
	return x
}

// invalidExportError means that the input is not a valid export of Consul or etcd.
type invalidExportError struct{ error }

// Read implements io.Reader.
func (x *translator) Read(p []byte) (int, error) {
	for x.next != nil && (x.held || x.out.Len() < len(p)) {
		x.records.Next()
		if err := x.next(); err != nil {
			return 0, invalidExportError{err}
		}
	}
	return x.out.Read(p)
}

// element reads the next element of the array of keys into record, or the end of the array.
// Unknown and repeated fields are errors, or a misspelt "value" would empty the key.
func (x *translator) element[R consulKey | etcdKey](record *R) (found bool, err error) {
	if kind := x.in.PeekKind(); kind == jsontext.KindEndArray || kind == jsontext.KindInvalid {
		_, err = x.in.ReadToken()
		return false, malformed("the array of keys is not complete", err)
	}
	x.count++
	err = json.UnmarshalDecode(x.in, record, json.RejectUnknownMembers(true), json.MatchCaseInsensitiveNames(true))
	if isTooLarge(err) {
		return false, fmt.Errorf("key %d of the array is too large: a value may have %d bytes",
			x.count, client.MaxValueLen)
	}
	if err != nil {
		return false, malformed(fmt.Sprintf("key %d of the array", x.count), err)
	}
	if x.count > 1 {
		x.out.WriteByte('\n')
	}
	return true, nil
}

// malformed explains an error of the decoder. It returns nil for nil.
func malformed(what string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %s", what, jsonProblem(err))
}

// maxPlainValue bounds a value that is sent as a string. The node reads that faster than an object,
// but escapes can take six bytes for one.
const maxPlainValue = 4 << 10

func (x *translator) write(key, value []byte, flags uint64) {
	line := x.out.AvailableBuffer()
	if x.hasKeys {
		line = append(line, ',')
	}
	x.hasKeys = true
	line = base64.StdEncoding.AppendEncode(append(line, '"'), key)
	if flags == 0 && len(value) <= maxPlainValue && utf8.Valid(value) {
		line, _ = jsontext.AppendQuote(append(line, `":`...), value) // it is valid
	} else {
		line = base64.StdEncoding.AppendEncode(append(line, `":{"encoding":"base64","value":"`...), value)
		line = append(strconv.AppendUint(append(line, `","flags":`...), flags, 10), '}')
	}
	x.out.Write(line)
}

// end completes the document, if the input ends here.
func (x *translator) end() error {
	if _, err := x.in.ReadToken(); !errors.Is(err, io.EOF) {
		return errors.New("unexpected data after the array of keys")
	}
	x.out.WriteString("}}")
	x.next = nil
	return nil
}

// consulKey is an element of the output of `consul kv export`.
type consulKey struct {
	Key   *string
	Flags uint64
	Value []byte
	// These fields of an export, or of a list from /v1/kv, have a meaning only in Consul.
	Namespace, Partition, Session       string
	CreateIndex, ModifyIndex, LockIndex uint64
}

// newConsulExport translates the output of `consul kv export`, which begins with a bracket.
func newConsulExport(r io.Reader) io.Reader {
	x := newTranslator(r)
	_, _ = x.in.ReadToken() // the caller has read it once
	x.next = func() error {
		var k consulKey
		switch found, err := x.element(&k); {
		case err != nil:
			return err
		case !found:
			return x.end()
		case k.Key == nil:
			return fmt.Errorf("element %d of the array has no key: an array must be the output of `consul kv export`",
				x.count)
		}
		x.write([]byte(*k.Key), k.Value, k.Flags)
		return nil
	}
	return x
}
