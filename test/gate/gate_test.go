// Package gate tests the scripts that run the tests, the workflows, and the rules of
// test/DESIGN.md.
package gate

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// runSteps returns the summary that .ci/steps prints, without durations and alignment.
func runSteps(commands ...string) (string, error) {
	out, err := exec.Command("bash", append([]string{"../../.ci/steps"}, commands...)...).CombinedOutput()
	_, summary, _ := strings.Cut(string(out), "summary\n")
	return regexp.MustCompile(` +(\d+ s +)?`).ReplaceAllString(summary, " "), err
}

func TestStepsContinueAndListAllFailures(t *testing.T) {
	summary, err := runSteps("echo '--- FAIL: TestA'; echo details; false", "true", "exit 2", "exit 77")
	assert.Error(t, err)
	assert.Equal(t, `FAILED echo '--- FAIL: TestA'; echo details; false
 --- FAIL: TestA
ok true
FAILED exit 2
NOT RUN exit 77
steps: 1 passed, 2 failed, 1 skipped
`, summary)

	_, err = runSteps("true", "exit 77")
	assert.NoError(t, err)
}

// The Makefile selects the tests of two suites by the functions that they call. It would miss a
// test that calls the function through a helper.
func TestTheSuitesHaveAllMarkedTests(t *testing.T) {
	// The make that runs this test passes its arguments on, also as variables of the environment.
	t.Setenv("MAKEFLAGS", "")
	t.Setenv("NOPERF", "")
	for target, marks := range map[string][]string{
		"test-perf":  {"testkit.Perf", "testkit.PerfOnly"},
		"test-bulky": {"testkit.Bulky"},
	} {
		command, err := exec.Command("make", "-C", "../..", "--dry-run", target).Output()
		require.NoError(t, err)
		list := regexp.MustCompile(`-run '\^\((.*)\)\$'`).FindSubmatch(command)
		require.NotNil(t, list, "%s", command)

		var want []string
		forEachFunc(t, func(_ string, fn *ast.FuncDecl) {
			if uses(fn, marks...) {
				assert.Regexp(t, "^Test", fn.Name.Name, "call %s in the Test function itself", marks[0])
				want = append(want, fn.Name.Name)
			}
		})
		assert.ElementsMatch(t, want, strings.Split(string(list[1]), "|"), target)
	}
}

func TestPackagesWithGoroutinesCheckForLeaks(t *testing.T) {
	starts, tested, checks := map[string]bool{}, map[string]bool{}, map[string]bool{}
	forEachFunc(t, func(file string, fn *ast.FuncDecl) {
		dir := filepath.Dir(file)
		if strings.HasSuffix(file, "_test.go") {
			tested[dir] = true
			checks[dir] = checks[dir] || (fn.Name.Name == "TestMain" && uses(fn, "testkit.Main", "harness.Main"))
			return
		}
		for node := range ast.Preorder(fn) {
			_, statement := node.(*ast.GoStmt)
			method, _ := node.(*ast.SelectorExpr)
			if statement || (method != nil && method.Sel.Name == "Go") {
				starts[dir] = true
			}
		}
	})
	require.NotEmpty(t, starts)
	for dir := range starts {
		if tested[dir] && !checks[dir] {
			t.Errorf("%s starts goroutines: add a TestMain that calls testkit.Main", dir)
		}
	}
}

// A line that has only a comment ends at column 100, where a tab has four columns. Indented text
// and single words, such as URLs, cannot be wrapped.
func TestCommentsWrapAt100Columns(t *testing.T) {
	prose := regexp.MustCompile(`^\s*//( |  +- )\S+ \S`)
	forEachFile(t, func(file string) {
		source, err := os.ReadFile(file)
		require.NoError(t, err)
		for i, line := range strings.Split(string(source), "\n") {
			if width := utf8.RuneCountInString(line) + 3*strings.Count(line, "\t"); width > 100 && prose.MatchString(line) {
				t.Errorf("%s:%d: the comment has %d columns", file, i+1, width)
			}
		}
	})
}

// A reader takes the header of an if or a switch for a test, and overlooks an assignment in it. So
// the header may only declare variables, as in "if err := f(); err != nil".
func TestHeadersOnlyDeclareVariables(t *testing.T) {
	forEachNode(t, func(node ast.Node) {
		var init ast.Stmt
		switch s := node.(type) {
		case *ast.IfStmt:
			init = s.Init
		case *ast.SwitchStmt:
			init = s.Init
		}
		assignment, ok := init.(*ast.AssignStmt)
		declares := ok && assignment.Tok == token.DEFINE
		if init != nil && !declares {
			t.Errorf("%s: move the statement out of the header", positions.Position(init.Pos()))
		}
	})
}

func TestAndInsideOrHasParentheses(t *testing.T) {
	isAnd := func(e ast.Expr) bool {
		binary, ok := e.(*ast.BinaryExpr)
		return ok && binary.Op == token.LAND
	}
	forEachNode(t, func(node ast.Node) {
		or, ok := node.(*ast.BinaryExpr)
		if ok && or.Op == token.LOR && (isAnd(or.X) || isAnd(or.Y)) {
			t.Errorf("%s: put parentheses around &&, or give it a name", positions.Position(or.OpPos))
		}
	})
}

// forEachFile visits the Go files in the repository, except generated ones.
func forEachFile(t *testing.T, visit func(file string)) {
	t.Helper()
	for _, dir := range []string{"api", "bench", "client", "cluster", "cmd", "fsm", "internal", "raftstore", "server", "test"} {
		require.NoError(t, filepath.WalkDir("../../"+dir, func(file string, _ fs.DirEntry, err error) error {
			if err == nil && filepath.Ext(file) == ".go" && !strings.HasSuffix(file, ".pb.go") {
				visit(file)
			}
			return err
		}))
	}
}

var (
	// parsed caches the syntax of the files, because parsing takes most of the time of these tests.
	parsed    = map[string]*ast.File{}
	positions = token.NewFileSet()
)

func parse(t *testing.T, file string) *ast.File {
	t.Helper()
	if parsed[file] == nil {
		syntax, err := parser.ParseFile(positions, file, nil, parser.SkipObjectResolution)
		require.NoError(t, err)
		parsed[file] = syntax
	}
	return parsed[file]
}

// forEachNode visits the syntax of all Go files in the repository.
func forEachNode(t *testing.T, visit func(node ast.Node)) {
	t.Helper()
	forEachFile(t, func(file string) {
		for node := range ast.Preorder(parse(t, file)) {
			visit(node)
		}
	})
}

// forEachFunc visits the functions of all Go files in the repository.
func forEachFunc(t *testing.T, visit func(file string, fn *ast.FuncDecl)) {
	t.Helper()
	forEachFile(t, func(file string) {
		for _, decl := range parse(t, file).Decls {
			if fn, ok := decl.(*ast.FuncDecl); ok {
				visit(file, fn)
			}
		}
	})
}

// uses reports whether fn mentions one of the qualified names.
func uses(fn *ast.FuncDecl, names ...string) bool {
	for node := range ast.Preorder(fn) {
		if s, ok := node.(*ast.SelectorExpr); ok {
			if pkg, ok := s.X.(*ast.Ident); ok && slices.Contains(names, pkg.Name+"."+s.Sel.Name) {
				return true
			}
		}
	}
	return false
}
