package kvsource

import (
	"bytes"
	"context"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"

	"go.yaml.in/yaml/v3"

	"github.com/neogan74/konsul/internal/syntax"
	"github.com/neogan74/konsul/internal/textfile"
	"github.com/neogan74/konsul/internal/yamldoc"
)

// parse returns the root of a document; nil if it is empty.
func parse(name string, text []byte) (*yaml.Node, error) {
	// The YAML parser refuses some valid JSON, such as surrogate pairs, and accepts mistakes in it.
	if syntax.Of(name) == syntax.JSON || json.Valid(text) {
		return parseJSON(text)
	}
	if err := checkYAML(name, text); err != nil {
		return nil, err
	}
	root, err := yamldoc.Parse(text)
	if err == nil || errors.Is(err, yamldoc.ErrSecondDocument) || len(text) > textfile.Document {
		return root, err
	}
	// The parser's error often names the start of the enclosing block instead of the mistake.
	// The search for the line parses the text many times, so a large one goes without it.
	problem := syntax.YAML.Check(context.Background(), text)
	if problem != nil && problem.Line > 0 {
		return nil, fmt.Errorf("line %d: %.200s", problem.Line, problem.Reason)
	}
	return nil, err
}

// parseJSON returns the nodes of the equivalent YAML.
func parseJSON(text []byte) (*yaml.Node, error) {
	p := jsonParser{decoder: jsontext.NewDecoder(bytes.NewReader(text)), text: text, line: 1}
	root, err := p.value()
	if bad, ok := errors.AsType[*jsontext.SyntacticError](err); ok {
		return nil, fmt.Errorf("line %d: %w", p.lineAt(bad.ByteOffset), bad.Err)
	}
	if err != nil {
		return nil, fmt.Errorf("line %d: reading JSON: %w", p.line, err)
	}
	if _, err := p.decoder.ReadToken(); !errors.Is(err, io.EOF) {
		return nil, fmt.Errorf("line %d: there is text after the document", p.lineAt(p.decoder.InputOffset()))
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
	if p.values > maxSteps {
		return nil, fmt.Errorf("it has more than %d elements", maxSteps)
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
