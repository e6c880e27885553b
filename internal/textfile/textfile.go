// Package textfile reads the text files that users name, as editors and shells save them: UTF-8,
// or UTF-8 or UTF-16 with a byte order mark. The result is UTF-8 without the mark, and keeps its
// line endings. It is not for values, which are stored as the bytes that they are.
package textfile

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"github.com/neogan74/konsul/internal/bounded"
)

// The limits in bytes for files that do not become a request as they are.
const (
	// Secret is for a token, a JWT or the keys for encryption.
	Secret = 64 << 10
	// Document is for a node's configuration, a policy or a login rule.
	Document = 1 << 20
	// PEM is for certificates or a private key. A system's authorities take about 220 KiB.
	PEM = 4 << 20
)

// ErrInvalid is the cause of an error for bytes that are not text. The error does not quote them,
// because the file may have a secret.
var ErrInvalid = errors.New("the text is not valid UTF-8 or UTF-16; save it as UTF-8")

// Read returns the text of a file of up to limit bytes. Every error is an *fs.PathError.
func Read(path string, limit int64) ([]byte, error) {
	b, err := bounded.ReadFile(path, limit)
	if err != nil {
		return nil, err
	}
	text, err := Decode(b)
	if err != nil {
		return nil, &fs.PathError{Op: "read", Path: path, Err: err}
	}
	return text, nil
}

// ReadAll returns the text of a stream of up to limit bytes.
func ReadAll(r io.Reader, limit int64) ([]byte, error) {
	b, err := bounded.ReadAll(r, limit)
	if err != nil {
		return nil, err
	}
	return Decode(b)
}

// Decode returns the text in b.
func Decode(b []byte) ([]byte, error) {
	text, err := io.ReadAll(NewReader(bytes.NewReader(b)))
	if err != nil {
		return nil, fmt.Errorf("line %d: %w", 1+bytes.Count(text, []byte("\n")), err)
	}
	return text, nil
}

// NewReader returns the text in a stream. It ends with ErrInvalid at the first invalid byte.
func NewReader(r io.Reader) io.Reader {
	decoder := strict{unicode.BOMOverride(transform.Nop)}
	return transform.NewReader(r, transform.Chain(decoder, strict{encoding.UTF8Validator}))
}

// strict makes a transformer fail with ErrInvalid. The decoder of UTF-16 has no such mode: it
// writes U+FFFD for half a character. So that character passes only in text that is copied.
type strict struct{ transform.Transformer }

// Transform implements transform.Transformer.
func (s strict) Transform(dst, src []byte, atEOF bool) (nDst, nSrc int, err error) {
	nDst, nSrc, err = s.Transformer.Transform(dst, src, atEOF)
	if i := bytes.Index(dst[:nDst], []byte("\ufffd")); i >= 0 && !bytes.HasSuffix(src[:nSrc], dst[:nDst]) {
		return i, nSrc, ErrInvalid
	}
	if errors.Is(err, encoding.ErrInvalidUTF8) {
		err = ErrInvalid
	}
	return nDst, nSrc, err
}
