package yamldoc

import (
	"bytes"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"regexp"

	"go.yaml.in/yaml/v3"
)

// maxJSONNodes bounds the memory for a JSON document.
const maxJSONNodes = 500_000

// quotedEscape matches the part of a string that an error about an escape sequence quotes.
var quotedEscape = regexp.MustCompile(" [`\"].*")

// ParseJSON returns the nodes of the YAML that is equivalent to a JSON document. Only a string has
// a Style. Names may repeat. Every error is a *LineError, and quotes no value.
func ParseJSON(text []byte) (*yaml.Node, error) {
	decoder := jsontext.NewDecoder(bytes.NewReader(text), jsontext.AllowDuplicateNames(true))
	p := jsonParser{decoder: decoder, text: text, line: 1}
	root, err := p.value()
	if bad, ok := errors.AsType[*jsontext.SyntacticError](err); ok {
		return nil, &LineError{p.lineAt(bad.ByteOffset), errors.New(quotedEscape.ReplaceAllString(bad.Err.Error(), ""))}
	}
	if err != nil {
		return nil, &LineError{p.line, fmt.Errorf("reading JSON: %w", err)}
	}
	if _, err := decoder.ReadToken(); !errors.Is(err, io.EOF) {
		return nil, &LineError{p.lineAt(decoder.InputOffset()), errors.New("there is text after the document")}
	}
	return root, nil
}

type jsonParser struct {
	decoder *jsontext.Decoder
	text    []byte
	offset  int64
	line    int // of offset
	values  int
}

// lineAt advances to an offset and returns its line.
func (p *jsonParser) lineAt(offset int64) int {
	offset = max(offset, p.offset)
	p.line += bytes.Count(p.text[p.offset:offset], []byte("\n"))
	p.offset = offset
	return p.line
}

func (p *jsonParser) value() (*yaml.Node, error) {
	p.values++
	if p.values > maxJSONNodes {
		return nil, fmt.Errorf("it has more than %d elements", maxJSONNodes)
	}
	token, err := p.decoder.ReadToken()
	if err != nil {
		return nil, err
	}
	n := &yaml.Node{Kind: yaml.ScalarNode, Value: token.String(), Line: p.lineAt(p.decoder.InputOffset())}
	switch token.Kind() {
	case '{':
		n.Kind = yaml.MappingNode
	case '[':
		n.Kind = yaml.SequenceNode
	case '"':
		n.Style = yaml.DoubleQuotedStyle
		return n, nil
	default:
		return n, nil
	}
	for p.decoder.PeekKind() != '}' && p.decoder.PeekKind() != ']' {
		child, err := p.value()
		if err != nil {
			return nil, err
		}
		n.Content = append(n.Content, child)
	}
	_, err = p.decoder.ReadToken()
	return n, err
}
