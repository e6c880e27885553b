package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"
)

var (
	// prose is a line with only a comment. Indented text and single words, such as URLs, cannot be
	// wrapped.
	prose = regexp.MustCompile(`^\s*//( |  +- )\S+ \S`)
	// unbreakable is a line that ends with a struct tag, or a comment of a single word.
	unbreakable = regexp.MustCompile(" `(\\w+:\"[^\"]*\" ?)+`$|^\\s*//\\s*\\S+$")
	leakCheck   = regexp.MustCompile(`(?ms)^func TestMain\(.*\b(testkit|harness)\.Main\(`)
)

type goPackage struct {
	goroutine   token.Pos // where it starts one, outside its tests
	tested      bool
	checksLeaks bool
}

func (c *checker) checkSource(file, text string) error {
	if strings.HasSuffix(file, ".pb.go") {
		return nil
	}
	c.checkWidths(file, text)

	syntax, err := parser.ParseFile(c.positions, file, text, parser.SkipObjectResolution)
	if err != nil {
		return err
	}
	var goroutine token.Pos
	for node := range ast.Preorder(syntax) {
		switch n := node.(type) {
		case *ast.ImportSpec:
			c.checkImport(file, n)
		case *ast.BasicLit:
			c.checkAddress(file, n)
		case *ast.IfStmt:
			c.checkHeader(n.Init)
		case *ast.SwitchStmt:
			c.checkHeader(n.Init)
		case *ast.CallExpr:
			c.checkSearch(file, n)
		case *ast.BinaryExpr:
			c.checkComparison(file, n)
			if n.Op == token.LOR && (isAnd(n.X) || isAnd(n.Y)) {
				c.reportAt(n.OpPos, "put parentheses around &&, or give it a name")
			}
		case *ast.FuncDecl:
			c.checkBounds(n)
		case *ast.GoStmt:
			goroutine = n.Pos()
		case *ast.SelectorExpr:
			if n.Sel.Name == "Go" {
				goroutine = n.Pos()
			}
		}
	}

	p := c.packages[path.Dir(file)]
	if strings.HasSuffix(file, "_test.go") {
		p.tested = true
		p.checksLeaks = p.checksLeaks || leakCheck.MatchString(text)
	} else if goroutine.IsValid() {
		p.goroutine = goroutine
	}
	c.packages[path.Dir(file)] = p
	return nil
}

// checkWidths reports long lines. The formatter golines cannot shorten all of them, and
// golangci-lint sees only the files of one module and one set of build tags.
func (c *checker) checkWidths(file, text string) {
	for i, line := range strings.Split(text, "\n") {
		width := utf8.RuneCountInString(line) + 3*strings.Count(line, "\t")
		switch {
		case width > 100 && prose.MatchString(line):
			c.report(file, i+1, "wrap the comment at 100 columns; a tab has four")
		case width > 120 && !unbreakable.MatchString(line):
			c.report(file, i+1, "shorten the line to 120 columns; a tab has four")
		}
	}
}

// A reader takes the header of an if or a switch for a test, and overlooks an assignment in it. So
// the header may only declare variables, as in "if err := f(); err != nil".
func (c *checker) checkHeader(init ast.Stmt) {
	assignment, ok := init.(*ast.AssignStmt)
	declares := ok && assignment.Tok == token.DEFINE
	if init != nil && !declares {
		c.reportAt(init.Pos(), "move the statement out of the header")
	}
}

// checkBounds reports a bound that cannot fail, because only a benchmark checks bounds.
func (c *checker) checkBounds(fn *ast.FuncDecl) {
	if !strings.HasPrefix(fn.Name.Name, "Test") {
		return
	}
	for node := range ast.Preorder(fn) {
		name, ok := node.(*ast.SelectorExpr)
		if ok && (name.Sel.Name == "AtMost" || name.Sel.Name == "AtLeast") {
			c.reportAt(name.Pos(), "a test ignores this bound: move it to a benchmark")
		}
	}
}

// metadataService matches the addresses at which clouds serve credentials.
var metadataService = regexp.MustCompile(`169\.254\.(169\.254|170\.2)|fd00:ec2:|metadata\.google`)

// pureTests have only tables for functions that open no connection.
var pureTests = []string{"fsm/command/target_test.go", "service/registry/confine_test.go", "tools/style/main_test.go"}

func (c *checker) checkAddress(file string, text *ast.BasicLit) {
	if testCode.MatchString(file) && metadataService.MatchString(text.Value) && !slices.Contains(pureTests, file) {
		c.reportAt(text.Pos(), "a failed guard would dial a metadata service: use the test's own listener")
	}
}

func isAnd(e ast.Expr) bool {
	binary, ok := e.(*ast.BinaryExpr)
	return ok && binary.Op == token.LAND
}

// checkLeaks reports the packages whose tests would not notice a leaked goroutine.
func (c *checker) checkLeaks() {
	for _, dir := range slices.Sorted(maps.Keys(c.packages)) {
		if strings.HasPrefix(dir, "examples/") { // they cannot import testkit
			continue
		}
		p := c.packages[dir]
		if p.goroutine.IsValid() && p.tested && !p.checksLeaks {
			c.reportAt(p.goroutine, "the package starts goroutines: add a TestMain that calls testkit.Main")
		}
	}
}

func (c *checker) reportAt(pos token.Pos, problem string) {
	p := c.positions.Position(pos)
	c.report(p.Filename, p.Line, problem)
}
