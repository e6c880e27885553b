package kvsource

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"go.yaml.in/yaml/v3"

	"github.com/neogan74/konsul/internal/syntax"
	"github.com/neogan74/konsul/internal/textfile"
	"github.com/neogan74/konsul/internal/yamldoc"
)

// parse returns the root of a document; nil if it is empty.
func parse(name string, text []byte) (*yaml.Node, error) {
	// The YAML parser accepts mistakes in JSON.
	if syntax.Of(name) == syntax.JSON || json.Valid(text) {
		return yamldoc.ParseJSON(text)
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
