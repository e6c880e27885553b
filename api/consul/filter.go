package consul

import (
	"context"
	"encoding/json"
	"regexp/syntax"

	"github.com/hashicorp/go-bexpr"
	"github.com/hashicorp/go-bexpr/grammar"
)

const (
	// maxFilterSteps bounds the time that the parser takes.
	maxFilterSteps = 1 << 18
	// maxFilterCost bounds the work for one element of a response; see cost.
	maxFilterCost = 8 << 10
)

// filter is the parameter filter: a condition on the elements of a response, with the names that
// their JSON has.
type filter struct {
	ctx        context.Context // of the request
	expression *bexpr.Evaluator
}

// filter returns nil if the request has no filter.
func (c *call) filter() (*filter, error) {
	text := c.query.Get("filter")
	if text == "" {
		return nil, nil
	}
	expression, err := bexpr.CreateEvaluator(text, bexpr.WithMaxExpressions(maxFilterSteps))
	if err != nil {
		return nil, refuse("Failed to create boolean expression evaluator: %v", err)
	}
	// The evaluator does not expose its syntax tree.
	if tree, err := grammar.Parse("", []byte(text)); err != nil || len(text)+cost(tree, false) > maxFilterCost {
		return nil, refuse("Invalid filter: it is too complex: shorten it and its regular expressions, and do not nest any or all")
	}
	return &filter{c.HTTP().Context(), expression}, nil
}

// cost returns the size of the regular expressions in a syntax tree. A loop in a loop costs the
// maximum.
func cost(tree any, inLoop bool) int {
	switch e := tree.(type) {
	case *grammar.UnaryExpression:
		return cost(e.Operand, inLoop)
	case *grammar.BinaryExpression:
		return cost(e.Left, inLoop) + cost(e.Right, inLoop)
	case *grammar.CollectionExpression:
		if inLoop {
			return maxFilterCost
		}
		return cost(e.Inner, true)
	case *grammar.MatchExpression:
		if e.Operator == grammar.MatchMatches || e.Operator == grammar.MatchNotMatches {
			if re, err := syntax.Parse(e.Value.Raw, syntax.Perl); err == nil { // the evaluation reports an error
				return expandedSize(re)
			}
		}
	}
	return 0
}

// expandedSize returns the size of a regular expression with its repetitions written out.
func expandedSize(re *syntax.Regexp) int {
	size := 1
	if re.Op == syntax.OpLiteral {
		size = len(re.Rune)
	}
	for _, sub := range re.Sub {
		size += max(1, re.Min, re.Max) * expandedSize(sub)
	}
	return size
}

// takes reports whether an element fulfils the condition. A nil filter takes everything.
func (f *filter) takes(element []byte) (bool, error) {
	if f == nil {
		return true, nil
	}
	if err := f.ctx.Err(); err != nil {
		return false, err
	}
	var v map[string]any
	if err := json.Unmarshal(element, &v); err != nil {
		return false, err
	}
	takes, err := f.expression.Evaluate(v)
	if checks, ok := v["Checks"].([]any); ok && err != nil { // Checks.Status is that of any one check
		takes, err = false, nil
		for i := 0; i < len(checks) && !takes && err == nil; i++ {
			v["Checks"] = checks[i]
			takes, err = f.expression.Evaluate(v)
		}
	}
	if err != nil {
		return false, refuse("Invalid filter: %v", err)
	}
	return takes, nil
}
