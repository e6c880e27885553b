package document

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json/jsontext"
	"errors"
	"io"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/snapshot"
	"github.com/neogan74/konsul/internal/textfile"
	"github.com/neogan74/konsul/service/apierror"
)

const (
	// bodyBuffer is the size of a read from the client. A client that is too slow to fill it may
	// lose its slot.
	bodyBuffer = 64 << 10
	// readAhead bounds the unread input of the JSON decoder, and so the cost of position.
	readAhead = 4 << 10
)

// decoder reads a document of any length with the memory of its largest record.
type decoder struct {
	*jsontext.Decoder
	in io.Reader
	// size and lines count the bytes and the line ends that the JSON decoder has got.
	size  int64
	lines int
}

// newDecoder explains gzip, which would otherwise be reported as a wrong first character.
func newDecoder(body io.Reader) (*decoder, error) {
	in := bufio.NewReaderSize(body, bodyBuffer)
	d := &decoder{in: in}
	switch head, err := in.Peek(2); {
	case err != nil && !errors.Is(err, io.EOF):
		return nil, err
	case string(head) == "\x1f\x8b" && snapshot.IsConsul(in):
		return nil, apierror.BadRequest("%s", snapshot.ConsulAdvice)
	case string(head) == "\x1f\x8b":
		return nil, apierror.BadRequest("the document is compressed: unpack it with gunzip")
	case !api.IsPlainJSON(head):
		d.in = textfile.NewReader(in)
	}
	// The library would remember all names to find duplicates.
	d.Decoder = jsontext.NewDecoder(d, jsontext.AllowDuplicateNames(true))
	return d, nil
}

// Read implements io.Reader for the JSON decoder, which has no limit of its own.
func (d *decoder) Read(p []byte) (int, error) {
	if d.size-d.InputOffset() > wire.MaxImportRecordBytes {
		return 0, apierror.TooLarge("value", keys.MaxValueLen)
	}
	n, err := d.in.Read(p[:min(len(p), readAhead)])
	d.size += int64(n)
	d.lines += bytes.Count(p[:n], []byte{'\n'})
	if errors.Is(err, textfile.ErrInvalid) {
		err = apierror.BadRequest("%v", err)
	}
	return n, err
}

// position is a place in the document. Lines count from 1, and bytes from 0.
type position struct {
	line   int
	offset int64
}

// position returns the position of an offset at or after the end of the last token.
func (d *decoder) position(offset int64) position {
	unread := d.UnreadBuffer()
	after := unread[min(max(offset-d.InputOffset(), 0), int64(len(unread))):]
	return position{1 + d.lines - bytes.Count(after, []byte{'\n'}), offset}
}

// object calls member for each member of the next object. member must read one value.
func (d *decoder) object(member func(name string) error) error {
	return d.each('{', '}', "an object", func() error {
		name, err := d.ReadToken()
		if err != nil {
			return err
		}
		return member(name.String())
	})
}

// array calls element for each element of the next array. element must read one value.
func (d *decoder) array(element func() error) error { return d.each('[', ']', "an array", element) }

func (d *decoder) each(begin, end jsontext.Kind, expected string, next func() error) error {
	token, err := d.ReadToken()
	emptyDocument := errors.Is(err, io.EOF) && d.StackDepth() == 0
	wrongKind := err == nil && token.Kind() != begin
	if emptyDocument || wrongKind {
		return apierror.BadRequest("malformed JSON: %s is expected", expected)
	}
	for err == nil && d.PeekKind() != end {
		err = next()
	}
	if err == nil {
		_, err = d.ReadToken()
	}
	return err
}

// end returns an error unless only white space follows.
func (d *decoder) end() error {
	_, err := d.ReadToken()
	if errors.Is(err, io.EOF) {
		return nil
	}
	return cmp.Or[error](err, apierror.BadRequest("malformed JSON: data follows the document"))
}
