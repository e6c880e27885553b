package syntax

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"regexp"
	"slices"
	"sort"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"
)

// timeout bounds a check, which may parse a large text 20 times to find a line.
const timeout = 10 * time.Second

var (
	// The parser copies the prefix of a %TAG into each node, so a long one could take gigabytes.
	longTagPrefix = regexp.MustCompile(`%TAG[ \t]+![\w-]*!?[ \t]+\S{200}`)
	errorPrefix   = regexp.MustCompile(`^yaml: (line \d+: )?`)
)

func checkYAML(ctx context.Context, text []byte, refuseScalar bool) *Problem {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	text, problem := prepareYAML(text)
	if problem != nil {
		return problem
	}
	problem, err := parseYAML(ctx, text, refuseScalar)
	if err == nil {
		return problem
	}
	line := failingLine(ctx, text, err)
	if ctx.Err() != nil {
		return &Problem{YAML, 0, tooLong}
	}
	return &Problem{YAML, line, errorPrefix.ReplaceAllString(err.Error(), "")}
}

// prepareYAML returns the text for the parser, or the reason why it must not get it.
func prepareYAML(text []byte) ([]byte, *Problem) {
	if at := longTagPrefix.FindIndex(text); at != nil {
		return nil, &Problem{YAML, lineAt(text, at[0]), "the prefix of the directive %TAG is too long"}
	}
	// The parser lacks this directive and this escape of YAML 1.2, so it gets similar ones.
	text = bytes.ReplaceAll(text, []byte("%YAML 1.2"), []byte("%YAML 1.1"))
	return bytes.ReplaceAll(text, []byte(`\/`), []byte(`\_`)), nil
}

// documents yields the root of each document, up to the first error. Lines count from 2.
func documents(ctx context.Context, text []byte) iter.Seq2[*yaml.Node, error] {
	return func(yield func(*yaml.Node, error) bool) {
		// For a block that begins in line 1, the parser's error depends on where the text ends.
		// That would mislead failingLine, so an empty line comes first.
		input := io.MultiReader(strings.NewReader("\n"), bytes.NewReader(text))
		decoder := yaml.NewDecoder(contextReader{ctx, input})
		for {
			var doc yaml.Node // a Node keeps aliases as they are
			if err := decoder.Decode(&doc); err != nil {
				if !errors.Is(err, io.EOF) {
					yield(nil, err)
				}
				return
			}
			if len(doc.Content) > 0 && !yield(doc.Content[0], nil) {
				return
			}
		}
	}
}

// parseYAML reads documents up to the first problem or error of the parser.
func parseYAML(ctx context.Context, text []byte, refuseScalar bool) (*Problem, error) {
	for root, err := range documents(ctx, text) {
		if err != nil {
			return nil, err
		}
		if key := repeatedKey(root); key != nil {
			return &Problem{YAML, key.Line - 1, fmt.Sprintf("the key %q is defined twice", key.Value)}, nil
		}
		if refuseScalar && isScalar(root) {
			return &Problem{YAML, root.Line - 1, noDocument}, nil
		}
	}
	return nil, nil
}

// isScalar reports whether a document is neither a mapping, nor a list, nor empty.
func isScalar(root *yaml.Node) bool { return root.Kind == yaml.ScalarNode && root.Value != "" }

// failingLine returns how many lines of a text are needed to cause its error. The parser itself
// names no line, or the start of the enclosing block, which can be far above the mistake.
func failingLine(ctx context.Context, text []byte, failure error) int {
	var ends []int
	end := 0
	for line := range bytes.Lines(text) {
		end += len(line)
		ends = append(ends, end)
	}
	return 1 + sort.Search(len(ends)-1, func(i int) bool {
		// The other lines stay as empty ones, or the early end could look like the mistake.
		rest := bytes.Repeat([]byte("\n"), len(ends)-1-i)
		_, err := parseYAML(ctx, slices.Concat(text[:ends[i]], rest), false)
		return err != nil && err.Error() == failure.Error()
	})
}

// repeatedKey returns the first key below n that its mapping has already; nil if there is none.
func repeatedKey(n *yaml.Node) *yaml.Node {
	type key struct{ tag, value string }
	seen := map[key]bool{}
	for i, child := range n.Content {
		isKey := n.Kind == yaml.MappingNode && i%2 == 0
		if isKey && child.Kind == yaml.ScalarNode && child.Tag != "!!merge" {
			k := key{child.Tag, child.Value}
			if seen[k] {
				return child
			}
			seen[k] = true
		}
		if found := repeatedKey(child); found != nil {
			return found
		}
	}
	return nil
}

// contextReader fails when its context has ended. That is the only way to stop the parser.
type contextReader struct {
	ctx   context.Context
	input io.Reader
}

func (r contextReader) Read(b []byte) (int, error) {
	if err := r.ctx.Err(); err != nil {
		return 0, err
	}
	return r.input.Read(b)
}
