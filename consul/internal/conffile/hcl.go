package conffile

import (
	"bytes"
	"cmp"
	"regexp"
	"slices"
	"strconv"

	"github.com/hashicorp/hcl/hcl/ast"
	"github.com/hashicorp/hcl/hcl/parser"
	"github.com/hashicorp/hcl/hcl/scanner"
	"github.com/hashicorp/hcl/hcl/token"
)

// hclParser converts the syntax tree of the library.
type hclParser struct {
	at Place // of the last token
}

var (
	// innermost matches the last position in an error of the library. An error in a list also has
	// the position of the list.
	innermost = regexp.MustCompile(`(?s)^(?:At \d+:\d+: error while [a-z ]+: )*At (\d+):\d+: (.*)`)
	// quotedKey matches the text that the library quotes. It may be a value that lacks its "=".
	quotedKey = regexp.MustCompile(`(?s)'.*' expected`)
)

func parseHCL(start Place, src []byte) (members Object, err error) {
	p := hclParser{start}
	defer func() {
		// The library panics on some literals, such as a number that is too large.
		if recover() != nil {
			members, err = nil, p.at.Errorf("invalid HCL: a number or a string is malformed")
		}
	}()
	src = bytes.ReplaceAll(src, []byte("\r\n"), []byte("\n"))
	if err := p.scan(src); err != nil {
		return nil, err
	}
	file, err := parser.Parse(src)
	if err != nil {
		problem := "the syntax is wrong"
		if m := innermost.FindStringSubmatch(err.Error()); m != nil {
			p.at.Line, _ = strconv.Atoi(m[1])
			problem = quotedKey.ReplaceAllString(m[2], "expected")
		}
		return nil, p.at.Errorf("invalid HCL: %.200s", problem)
	}
	return p.object(file.Node.(*ast.ObjectList), 0)
}

// scan refuses input that the library's parser handles badly. That parser has no bound on its
// recursion, drops an assignment without a value, and quotes a value that lacks quotes.
func (p *hclParser) scan(src []byte) (err error) {
	s := scanner.New(src)
	s.Error = func(pos token.Pos, problem string) {
		err = cmp.Or(err, Place{p.at.File, max(pos.Line, 1)}.Errorf("invalid HCL: %s", problem))
	}
	var open []token.Token
	for last := token.ILLEGAL; last != token.EOF; {
		t := s.Scan()
		opens := t.Type == token.LBRACE || t.Type == token.LBRACK
		beginsValue := opens || (t.Type.IsLiteral() && t.Type != token.IDENT)
		switch {
		case err != nil:
			return err
		case t.Type == token.COMMENT:
			continue
		case last == token.ASSIGN && !beginsValue:
			return p.at.Errorf(`invalid HCL: no value follows "="; a string needs double quotes`)
		case opens:
			open = append(open, t)
		}
		last = t.Type
		p.at.Line = max(t.Pos.Line, 1)
		if len(open) > maxDepth {
			return p.at.tooDeep()
		}
		if opener, closes := openers[t.Type]; closes {
			if len(open) == 0 || open[len(open)-1].Type != opener {
				return p.at.Errorf("invalid HCL: unexpected %q", t.Text)
			}
			open = open[:len(open)-1]
		}
	}
	if len(open) > 0 {
		t := open[len(open)-1]
		return Place{p.at.File, t.Pos.Line}.Errorf("invalid HCL: %q is not closed", t.Text)
	}
	return nil
}

var openers = map[token.Type]token.Type{token.RBRACE: token.LBRACE, token.RBRACK: token.LBRACK}

func (p *hclParser) object(list *ast.ObjectList, depth int) (members Object, err error) {
	for _, item := range list.Items {
		p.at.Line = item.Pos().Line
		at := p.at
		inner := depth + len(item.Keys)
		if inner > maxDepth {
			return nil, at.tooDeep()
		}
		keys := make([]string, len(item.Keys))
		for i, k := range item.Keys {
			keys[i] = k.Token.Value().(string)
		}
		n, err := p.value(keys[len(keys)-1], item.Val, inner)
		if err != nil {
			return nil, err
		}
		for _, key := range slices.Backward(keys[:len(keys)-1]) { // a "b" {} means a { b {} }
			n = Node{at, key, Object{n}}
		}
		members = append(members, n)
	}
	return members, nil
}

func (p *hclParser) value(key string, v ast.Node, depth int) (n Node, err error) {
	p.at.Line = v.Pos().Line
	n = Node{Place: p.at, Key: key}
	switch v := v.(type) {
	case *ast.LiteralType:
		n.Value = v.Token.Value()
	case *ast.ObjectType:
		n.Value, err = p.object(v.List, depth)
	case *ast.ListType:
		list := make(List, len(v.List))
		for i, element := range v.List {
			list[i], err = p.value(key, element, depth+1)
			if err != nil {
				break
			}
		}
		n.Value = list
	}
	return n, err
}
