//go:build mutations

package mutations

import (
	"encoding/json"
	"fmt"
	"go/ast"
	"go/token"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// After a change, Go compiles all dependent packages again, which takes longer than most tests. So
// the mutants share one source. Each mutated function begins with a branch to its mutated body, and
// the linker sets the variable of one branch:
//
//	func f() error {
//		if mutation7 != "" {
//			return func() error { /* the mutated body */ }()
//		}
//		// the original body
//	}

// mutantFlags returns the flags of the go command that build the program with mutations[number].
func mutantFlags(t *testing.T, number int) []string {
	t.Helper()
	m := mutations[number]
	_, branch := branchTo(t, number)
	if branch == "" { // a mutated constant needs its own compilation
		return []string{"-overlay", writeOverlay(t, map[string]string{m.file: string(m.source(t))})}
	}
	selection := fmt.Sprintf("-X github.com/neogan74/konsul/%s.mutation%d=on", path.Dir(m.file), number)
	return []string{"-overlay", writeOverlay(t, sharedSource(t)), "-ldflags", strip + " " + selection}
}

// sharedSource returns the mutated files with all their branches, by path.
func sharedSource(t *testing.T) map[string]string {
	t.Helper()
	type insertion struct {
		file   string
		offset int
		text   string
	}
	var insertions []insertion
	sources := map[string]string{}
	for number, m := range mutations {
		if sources[m.file] == "" {
			original, err := os.ReadFile(filepath.Join(root, m.file))
			require.NoError(t, err)
			sources[m.file] = string(original)
		}
		sources[m.file] += fmt.Sprintf("var mutation%d string\n", number)
		offset, branch := branchTo(t, number)
		insertions = append(insertions, insertion{m.file, offset, branch})
	}
	// The last offset goes first, so that the others stay valid.
	slices.SortStableFunc(insertions, func(a, b insertion) int { return b.offset - a.offset })
	for _, i := range insertions {
		source := sources[i.file]
		sources[i.file] = source[:i.offset] + i.text + source[i.offset:]
	}
	return sources
}

// branchTo returns the branch for mutations[number], and its offset in the original file. The
// branch is empty if the mutation changes more than the body of one function.
func branchTo(t *testing.T, number int) (offset int, branch string) {
	t.Helper()
	m := mutations[number]
	original, err := os.ReadFile(filepath.Join(root, m.file))
	require.NoError(t, err)
	mutated := string(m.source(t))
	file := m.parse(t)
	offsetOf := func(p token.Pos) int { return int(p - file.FileStart) }
	for _, declaration := range file.Decls {
		f, ok := declaration.(*ast.FuncDecl)
		if !ok {
			continue
		}
		begin, end := offsetOf(f.Body.Lbrace)+1, offsetOf(f.End())
		restIsUnchanged := strings.HasPrefix(string(original), mutated[:begin]) &&
			strings.HasSuffix(string(original), mutated[end:])
		if !restIsUnchanged {
			continue
		}
		resultsAndBody := mutated[offsetOf(f.Type.Params.End()):end]
		if f.Type.Results == nil {
			return begin, fmt.Sprintf(`if mutation%d != "" { func()%s(); return };`, number, resultsAndBody)
		}
		return begin, fmt.Sprintf(`if mutation%d != "" { return func()%s() };`, number, resultsAndBody)
	}
	return 0, ""
}

// writeOverlay writes the sources, and returns the argument of the flag -overlay.
func writeOverlay(t *testing.T, sources map[string]string) string {
	t.Helper()
	dir := t.TempDir()
	replace := map[string]string{}
	for file, source := range sources {
		replace[file] = filepath.Join(dir, strings.ReplaceAll(file, "/", "-"))
		require.NoError(t, os.WriteFile(replace[file], []byte(source), 0o600))
	}
	text, err := json.Marshal(map[string]any{"Replace": replace})
	require.NoError(t, err)
	overlay := filepath.Join(dir, "overlay.json")
	require.NoError(t, os.WriteFile(overlay, text, 0o600))
	return overlay
}
