package v1

import (
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"regexp"
	"regexp/syntax"
	"slices"
	"strings"
	"sync"
	"unicode/utf8"

	"github.com/hashicorp/go-bexpr"
	"github.com/hashicorp/go-bexpr/grammar"

	"github.com/neogan74/konsul/internal/fair"
	"github.com/neogan74/konsul/service/admission"
)

// Parsing a filter, and testing an element with it, each have two attempts. The first has low
// limits, which usual filters meet. The second runs for one request at a time, so that costly
// filters take one processor and delay only each other.
const (
	// maxFilterLen is in bytes. It and maxParentheses bound the stack of the parser.
	maxFilterLen, maxParentheses = 8 << 10, 512
	// usualFilterLen bounds the text in the first attempt, in bytes.
	usualFilterLen = 1 << 10
	// The steps of the parser grow exponentially with the nesting.
	usualParse, maxParse = 1 << 14, 1 << 18
	// The size of all regular expressions of a filter; see regexpSize.
	usualRegexps, maxRegexps = 256, 4 << 10

	// A step of a test takes some nanoseconds; see meter. A request may spend usualSteps, and
	// stepsPerByte for each byte of its elements, in first attempts. maxSteps is for one element.
	usualSteps, stepsPerByte, maxSteps = 1 << 18, 32, 1 << 24
	// lookupSteps is the cost of one part of a selector, and keySteps that of each key or item
	// that it searches.
	lookupSteps, keySteps = 64, 8

	// The memory in bytes for a byte of the text, for a unit of regexpSize, and for a request that
	// waits for a second attempt with an element.
	textMemory, regexpMemory, queueMemory = 16, 128, 256 << 10
)

var errComplexFilter = refuse("Invalid filter: it is too complex: " +
	"shorten it and its regular expressions, use fewer parentheses, and do not nest any or all")

// filter is the parameter filter: a condition on the elements of a response, with the names that
// their JSON has.
type filter struct {
	c          *call
	expression *bexpr.Evaluator
	regexps    int  // their size
	looped     int  // the number of conditions inside any or all
	optional   bool // a selector has an optionalPart
	steps      int  // that are left for the current attempt
	keys       int  // of the current element
	longest    int  // the length of the longest list or map in the current evaluation
	tested     int  // bytes since the request last released its worker slot
	costly     bool // an element has needed a second attempt
}

// filter returns nil if the request has no filter.
func (c *call) filter() (*filter, error) {
	text := c.query.Get("filter")
	switch {
	case text == "":
		return nil, nil
	case len(text) > maxFilterLen, strings.Count(text, "(") > maxParentheses:
		return nil, errComplexFilter
	case !utf8.ValidString(text): // the parser would collect an error in each step
		return nil, refuse("Invalid filter: it is not UTF-8")
	}
	f := &filter{c: c, steps: usualSteps}
	err := errComplexFilter
	if len(text) <= usualFilterLen {
		err = c.withWorker(c.frontend.usualFilters, func() error { return f.parse(text, usualParse, usualRegexps) })
	}
	if err != nil {
		err = c.withWorker(c.frontend.costlyFilters, func() error { return f.parse(text, maxParse, maxRegexps) })
	}
	if err != nil {
		return nil, err
	}
	return f, c.Ticket().Take(admission.Retained, textMemory*len(text)+regexpMemory*f.regexps)
}

// withWorker runs work when the caller gets a slot of workers, unless the client leaves first.
func (c *call) withWorker(workers *fair.Pool, work func() error) (err error) {
	worker := &fair.Reservation{Tenant: c.Caller().Tenant()}
	if err := workers.Wait(c.Context(), worker); err != nil {
		return err
	}
	defer workers.Release(worker)
	// The goroutine of a connection would keep the large stack of the parser.
	var wg sync.WaitGroup
	wg.Go(func() {
		defer func() {
			if p := recover(); p != nil { // the router's recovery does not cover this goroutine
				err = fmt.Errorf("processing the filter: %v", p)
			}
		}()
		err = work()
	})
	wg.Wait()
	return err
}

// parse sets the expression if it is within the limits.
func (f *filter) parse(text string, steps uint64, regexps int) error {
	// The evaluator does not expose its syntax tree.
	tree, err := grammar.Parse("", []byte(text), grammar.MaxExpressions(steps))
	if err != nil {
		return refuse("Failed to create boolean expression evaluator: %.500v", err)
	}
	f.looped = 0
	f.regexps = regexps - f.spend(tree, regexps, false)
	if f.regexps > regexps {
		return errComplexFilter
	}
	options := []bexpr.Option{bexpr.WithHookFn(f.meter)}
	if f.optional {
		options = append(options, bexpr.WithUnknownValue(""))
	}
	f.expression, err = bexpr.CreateEvaluator(text, options...)
	return err
}

// optionalPart matches the parts of a selector whose presence or type a registration chooses. With
// such a part, an element that cannot be evaluated does not match. An error would let one instance
// break the filters of all clients.
var optionalPart = regexp.MustCompile(
	`^((Service)?(TaggedAddresses|Ports|Locality|Connect|Proxy)|Definition|Interval|Timeout|\d+)$`)

func (f *filter) noteSelector(s grammar.Selector) {
	f.optional = f.optional || slices.ContainsFunc(s.Path, optionalPart.MatchString)
}

// spend subtracts the size of the regular expressions in a syntax tree from left. The result is
// negative if they are larger, or if there is a loop in a loop.
func (f *filter) spend(tree any, left int, inLoop bool) int {
	switch e := tree.(type) {
	case *grammar.UnaryExpression:
		return f.spend(e.Operand, left, inLoop)
	case *grammar.BinaryExpression:
		return f.spend(e.Right, f.spend(e.Left, left, inLoop), inLoop)
	case *grammar.CollectionExpression:
		if inLoop {
			return -1
		}
		f.noteSelector(e.Selector)
		return f.spend(e.Inner, left, true)
	case *grammar.MatchExpression:
		if inLoop {
			f.looped++
		}
		f.noteSelector(e.Selector)
		if e.Operator == grammar.MatchMatches || e.Operator == grammar.MatchNotMatches {
			return spendOnRegexp(e.Value.Raw, left)
		}
	}
	return left
}

// spendOnRegexp subtracts the size of a regular expression from left. The result is negative if the
// expression is larger.
func spendOnRegexp(text string, left int) int {
	left -= wideClassSize * len(wideClass.FindAllStringIndex(text, -1))
	if left < 0 {
		return left
	}
	if re, err := syntax.Parse(text, syntax.Perl); err == nil { // its later use reports an error
		left -= regexpSize(re)
	}
	return left
}

// wideClass matches Unicode classes, and ranges that end beyond ASCII. The parser of regular
// expressions takes up to milliseconds for one, so they count before it runs.
var wideClass = regexp.MustCompile(`\\[pP]|-(\\x\{|[^[:ascii:]])`)

const (
	wideClassSize = 512
	// branchSize is the size of an alternative or an optional part. A compiled expression may have
	// a table for each.
	branchSize = 8
)

// regexpSize returns the number of characters, ranges and branches of a regular expression with
// its repetitions written out.
func regexpSize(re *syntax.Regexp) int {
	size := max(1, len(re.Rune))
	if re.Op == syntax.OpCharClass {
		size = 1 + len(re.Rune)/2
	}
	for _, sub := range re.Sub {
		one := regexpSize(sub)
		variableCount := re.Op == syntax.OpQuest || re.Op == syntax.OpStar || re.Op == syntax.OpPlus || re.Min != re.Max
		if variableCount || re.Op == syntax.OpAlternate {
			one += branchSize
		}
		size += max(1, re.Min, re.Max) * one
	}
	return min(size, maxRegexps+1) // nested repetitions could overflow
}

// takes reports whether an element fulfils the condition. A nil filter takes everything.
func (f *filter) takes(element []byte) (takes bool, err error) {
	if f == nil {
		return true, nil
	}
	if err := f.yield(len(element)); err != nil {
		return false, err
	}
	f.steps = min(f.steps, usualSteps) + stepsPerByte*len(element)
	takes, err = f.test(element)
	if !errors.Is(err, errComplexFilter) {
		return takes, err
	}
	// The second attempt waits behind those of other requests, so it must not hold a worker slot.
	err = f.c.Detach(func() error {
		if !f.costly {
			if err := f.c.Ticket().Take(admission.Retained, queueMemory+len(element)); err != nil {
				return err
			}
		}
		f.costly = true
		f.steps = maxSteps
		return f.c.withWorker(f.c.frontend.costlyFilters, func() (err error) {
			takes, err = f.test(element)
			return err
		})
	})
	f.steps = 0
	if errors.Is(err, errComplexFilter) { // an error would let one large instance break the list
		return false, nil
	}
	return takes, err
}

// bytesPerYield is the size of the elements that a filter tests before other requests get a worker
// slot.
const bytesPerYield = 256 << 10

// yield counts n bytes that are about to be tested, and releases the request's worker slot after
// each bytesPerYield. A request also does that when it sends, but a filter that matches nothing
// would keep the worker slot for the whole registry.
func (f *filter) yield(n int) error {
	ctx := f.c.Context()
	f.tested += n
	if f.tested < bytesPerYield {
		return ctx.Err()
	}
	f.tested = 0
	return f.c.Ticket().WithoutWorker(ctx.Err)
}

// test is one attempt of takes. It returns errComplexFilter if it needs more than f.steps.
func (f *filter) test(element []byte) (takes bool, err error) {
	var v map[string]any
	if err := json.Unmarshal(element, &v); err != nil {
		return false, err
	}
	defer func() {
		panicked := recover() != nil // the library panics if some operators get null
		if panicked && !f.optional {
			takes, err = false, refuse("Invalid filter: an operator does not apply to the value of its selector")
		}
	}()
	f.keys = len(v)
	f.longest = 0
	takes, err = f.expression.Evaluate(v)
	if checks, ok := v["Checks"].([]any); ok && err != nil { // Checks.Status is that of any one check
		takes, err = false, nil
		for i := 0; i < len(checks) && !takes && err == nil; i++ {
			v["Checks"] = checks[i]
			f.longest = 0
			takes, err = f.expression.Evaluate(v)
		}
	}
	switch {
	case f.steps < 0:
		return false, errComplexFilter
	case err != nil && !f.optional:
		return false, refuse("Invalid filter: %.500v", err)
	}
	return takes && err == nil, nil
}

// meter gets the value of each part of a selector before an operator does. It counts the most steps
// that an operator can take for the value, and ends the evaluation if they exceed f.steps.
func (f *filter) meter(v reflect.Value) reflect.Value {
	f.steps -= lookupSteps + keySteps*f.keys
	n := 0
	switch value := v.Interface().(type) {
	case string:
		f.steps -= len(value) * (1 + f.regexps)
	case []any:
		n = len(value)
	case map[string]any:
		n = len(value)
		if f.looped > 0 { // a loop gets the keys without a selector
			for key := range value {
				f.steps -= len(key) * f.regexps
			}
		}
	}
	// The conditions of a loop count in advance, because those that find no value do not get here.
	f.steps -= n*keySteps + max(n-f.longest, 0)*f.looped*4*lookupSteps
	f.longest = max(f.longest, n)
	if f.steps < 0 {
		return reflect.Value{}
	}
	return v
}
