package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/internal/repository"
)

// programText is a string in the source of the program. A part that is no literal appears as %s.
type programText struct {
	text string
	// source is that of the enclosing declaration or statement.
	source string
	place  token.Position
}

// programTexts returns the strings of the program, with their concatenated parts joined.
func programTexts(t *testing.T) (texts []programText) {
	t.Helper()
	outside := regexp.MustCompile(`^\.\./\.\./(\.|bench|bin|examples|test|tools)`)
	files := token.NewFileSet()
	err := filepath.WalkDir("../..", func(path string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && outside.MatchString(path):
			return fs.SkipDir
		case !strings.HasSuffix(path, ".go"), strings.HasSuffix(path, "_test.go"):
			return nil
		}
		source, err := os.ReadFile(path)
		require.NoError(t, err)
		file, err := parser.ParseFile(files, path, source, parser.SkipObjectResolution)
		require.NoError(t, err)
		ast.PreorderStack(file, nil, func(n ast.Node, stack []ast.Node) bool {
			text := joinLiterals(n)
			if strings.ReplaceAll(text, "%s", "") == "" {
				return true
			}
			outer := stack[len(stack)-1]
			from, to := files.Position(outer.Pos()), files.Position(outer.End())
			texts = append(texts, programText{text, string(source[from.Offset:to.Offset]), files.Position(n.Pos())})
			return false
		})
		return nil
	})
	require.NoError(t, err)
	return texts
}

func joinLiterals(n ast.Node) string {
	switch n := n.(type) {
	case *ast.BasicLit:
		if text, err := strconv.Unquote(n.Value); err == nil {
			return text
		}
	case *ast.BinaryExpr:
		if n.Op == token.ADD {
			return joinLiterals(n.X) + joinLiterals(n.Y)
		}
	case *ast.SelectorExpr:
		if name, ok := n.X.(*ast.Ident); ok && name.Name == "repository" {
			return repository.URL
		}
	}
	return "%s"
}

// No package has the pages. Package test/e2e/docs checks that they and their headings exist.
func TestTextsNamePagesByTheirURL(t *testing.T) {
	t.Parallel()
	file := regexp.MustCompile(`[\w:/.-]*(\w\.md\b|\b(docs|deploy|examples)/\w)`)
	check := func(text string, place any) {
		for _, name := range file.FindAllString(text, -1) {
			assert.True(t, strings.HasPrefix(name, "https://"), "%v: put repository.URL before %s", place, name)
		}
	}
	for _, text := range programTexts(t) {
		check(text.text, text.place)
	}
	for _, pattern := range []string{"*.service", "konsul.sample.yaml", "debian/*", "helm/konsul/templates/*.t*"} {
		paths, err := filepath.Glob("../../deploy/" + pattern)
		require.NoError(t, err)
		require.NotEmpty(t, paths)
		for _, path := range paths {
			text, err := os.ReadFile(path)
			require.NoError(t, err)
			check(string(text), path)
		}
	}
}

var (
	// printedCommand matches a command in backquotes, in the console, or on a line of an example.
	printedCommand = regexp.MustCompile("(?:`|<code>)konsul ([^`]*?)(?:`|</code>)|(?m:^  konsul ([^#|&>\n]*))")
	// unquotedPart matches what a shell would take for a redirection, or would expand.
	unquotedPart = regexp.MustCompile(`<\w+>|%(\[\d\])?[qv]`)
	textVerb     = regexp.MustCompile(`%(\[\d\])?s`)
	quotingCall  = regexp.MustCompile(`wire\.Shell|connectionFlags`)
)

func TestPrintedCommandsExistAndQuoteTheirArguments(t *testing.T) {
	t.Parallel()
	root := rootCommand(program{}, func() {})
	root.InitDefaultCompletionCmd()
	var count int
	for _, text := range programTexts(t) {
		for _, m := range printedCommand.FindAllStringSubmatch(text.text, -1) {
			count++
			line := m[1] + m[2]
			assert.NotRegexp(t, unquotedPart, line, text.place)
			if textVerb.MatchString(line) {
				assert.Regexp(t, quotingCall, text.source, text.place)
			}
			checkCommandExists(t, root, strings.Fields(line), text.place)
		}
	}
	require.Greater(t, count, 300)
}

// checkCommandExists checks the subcommands and the flags. Many texts omit the other arguments.
func checkCommandExists(t *testing.T, root *cobra.Command, words []string, place token.Position) {
	t.Helper()
	cmd, rest, _ := root.Find(words)
	cmd.InitDefaultHelpFlag()
	if cmd.HasSubCommands() && len(rest) > 0 {
		assert.Regexp(t, "^-", rest[0], "%v: %s has no such command", place, cmd.CommandPath())
	}
	for _, word := range rest {
		if word == "--" {
			break
		}
		if name, isFlag := strings.CutPrefix(word, "--"); isFlag {
			name, _, _ = strings.Cut(name, "=")
			assert.NotNil(t, cmd.Flag(name), "%v: %s has no flag %s", place, cmd.CommandPath(), word)
		}
	}
}

func TestHintsQuoteAnAwkwardKey(t *testing.T) {
	s, _ := apitest.StartLocal(t)
	t.Setenv("KONSUL_HTTP_ADDR", s.URL)
	execute(t, "", "kv", "put", "--", "-a $b/c", "v")
	for _, args := range [][]string{{"kv", "get", "--", "-a $b"}, {"kv", "list", "--", "-a $b/*"}} {
		require.Contains(t, execute(t, "", args...).stderr, "`konsul kv list -- '-a $b/'`")
	}
}
