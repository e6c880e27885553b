// Package yamldoc reads a text that must have at most one YAML or JSON document. Use it instead of
// yaml.Unmarshal, which ignores everything after the first document, even a syntax error, has no
// bound on its memory, and compares all pairs of keys in a mapping.
//
// It uses version 3 of the library. Version 4.0.0 queues all tokens of a list in brackets that
// could be a key, which takes seven times the memory.
package yamldoc

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"regexp"
	"runtime/metrics"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/neogan74/konsul/internal/textfile"
)

// maxMemory bounds what the parser allocates for a large text, in bytes. It is enough for 500,000
// elements in 8 MiB.
const maxMemory = 256 << 20

// ErrSecondDocument means that a text has more than one document that is not empty.
var ErrSecondDocument = errors.New("a second document begins")

var (
	errMemory = fmt.Errorf("it has too many elements or comments to parse in %d MiB of memory; divide it",
		maxMemory>>20)
	tagDirective = regexp.MustCompile(`(?m)^%TAG\s`)
)

// LineError is a mistake in a line of a document.
type LineError struct {
	Line int
	Err  error
}

func (e *LineError) Error() string { return fmt.Sprintf("line %d: %v", e.Line, e.Err) }
func (e *LineError) Unwrap() error { return e.Err }

// IsNull reports whether a node has no value. A map or a list has one, even with the tag !!null.
func IsNull(n *yaml.Node) bool { return n.Kind == yaml.ScalarNode && n.ShortTag() == "!!null" }

// Parse returns the root of the only document that is not empty; nil if there is none.
//
// A text can take 200 times its size in memory. For one above textfile.Document, Parse gives up
// when the process has allocated maxMemory, so the process should do nothing else meanwhile.
func Parse(text []byte) (*yaml.Node, error) {
	// The library copies the prefix of a %TAG into each node, so a small file could take gigabytes.
	if tagDirective.Match(text) {
		return nil, errors.New("the directive %TAG is not supported; remove it")
	}
	in := &meter{text: bytes.NewReader(text), start: allocated()}
	decoder := yaml.NewDecoder(in)
	var root *yaml.Node
	for {
		var doc yaml.Node
		err := decoder.Decode(&doc)
		switch {
		case in.isExceeded:
			return nil, errMemory
		case errors.Is(err, io.EOF):
			return root, nil
		case err != nil: // it can quote a name of any length
			return nil, fmt.Errorf("%.200s", strings.TrimPrefix(err.Error(), "yaml: "))
		case IsNull(doc.Content[0]): // templates often leave empty documents
		case root != nil:
			return nil, &LineError{doc.Line, ErrSecondDocument}
		default:
			root = doc.Content[0]
		}
	}
}

// meter stops the parser, which reads 512 bytes at a time. The library does not count its nodes,
// and a count of separators would also refuse a document whose values are long texts in JSON.
type meter struct {
	text       *bytes.Reader
	start      uint64
	isExceeded bool
}

func (m *meter) Read(p []byte) (int, error) {
	m.isExceeded = m.text.Size() > textfile.Document && allocated()-m.start > maxMemory
	if m.isExceeded {
		return 0, errMemory
	}
	return m.text.Read(p)
}

// allocated returns the bytes that the process has allocated since its start.
func allocated() uint64 {
	samples := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}}
	metrics.Read(samples)
	return samples[0].Value.Uint64()
}
