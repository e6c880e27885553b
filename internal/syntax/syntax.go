// Package syntax finds the mistakes in a JSON or YAML value that would keep a program from reading
// it. It knows no schema. Editors, merges and `konsul kv apply` use it before they write a key.
package syntax

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path"
	"strings"
)

// Language is the syntax of a value. The empty Language allows every value.
type Language string

// The languages that Check knows.
const (
	JSON Language = "JSON"
	YAML Language = "YAML"
)

// Reasons that do not come from a parser.
const (
	tooLong    = "the check took too long"
	noDocument = "it is a single value, but it was a mapping or a list"
)

var byteOrderMark = []byte("\ufeff")

// Of returns the language that the extension of a key stands for, in upper or lower case.
func Of(key string) Language {
	switch strings.ToLower(path.Ext(key)) {
	case ".json":
		return JSON
	case ".yaml", ".yml":
		return YAML
	}
	return ""
}

// Problem is the reason why a value does not parse.
type Problem struct {
	Language Language
	// Line counts from 1. It is 0 if the check did not finish.
	Line   int
	Reason string
}

// String returns the rest of a sentence that begins with the name of the key.
func (p *Problem) String() string {
	if p.Line == 0 {
		return fmt.Sprintf("could not be checked as %s: %s", p.Language, p.Reason)
	}
	// The reason can quote a name of any length.
	return fmt.Sprintf("does not parse as %s: line %d: %.200s", p.Language, p.Line, p.Reason)
}

// Check returns the first problem of a value in UTF-8; nil if it has none.
//
// It follows the standard of each language: only YAML may be empty, and only JSON may repeat a key.
// YAML may have several documents, custom tags and aliases.
//
// The value may be hostile. Check expands no alias, allows 10,000 levels, and gives up after 10
// seconds or when ctx ends. YAML can take about 200 times its size in memory.
func (l Language) Check(ctx context.Context, value []byte) *Problem {
	return l.check(ctx, value, false)
}

func (l Language) check(ctx context.Context, value []byte, refuseScalar bool) *Problem {
	text := bytes.TrimPrefix(value, byteOrderMark)
	switch {
	case l == "":
	case json.Valid(text): // it is YAML too, but that parser refuses some, such as surrogate pairs
		if refuseScalar && !isJSONDocument(text) {
			return &Problem{l, 1, noDocument}
		}
	case l == JSON:
		return checkJSON(text)
	case l == YAML:
		return checkYAML(ctx, text, refuseScalar)
	}
	return nil
}

func checkJSON(text []byte) *Problem {
	err := json.Unmarshal(text, new(json.RawMessage))
	bad, ok := errors.AsType[*json.SyntaxError](err)
	if !ok {
		return nil
	}
	lastRead := max(int(bad.Offset)-1, 0)
	return &Problem{JSON, lineAt(text, lastRead), bad.Error()}
}

func lineAt(text []byte, offset int) int { return 1 + bytes.Count(text[:offset], []byte("\n")) }
