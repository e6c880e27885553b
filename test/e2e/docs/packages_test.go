package docs

import (
	"go/parser"
	"go/token"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// Go lets other modules import every package outside of internal, so only its comment can warn
// them.
func TestPackagesSayIfTheyAreNotPublic(t *testing.T) {
	const notice = "This package is not meant for other modules: its API may change in any release."
	public := []string{"client", "client/wire", "server", "server/config", "server/persistence", "server/servertest"}
	notImportable := regexp.MustCompile(`(^|/)(internal|testdata)/|_test\.go$`)

	comments := map[string]string{} // by directory
	for _, file := range files(t, `\.go$`) {
		if notImportable.MatchString(file) {
			continue
		}
		syntax, err := parser.ParseFile(token.NewFileSet(), filepath.Join(root, file), nil,
			parser.PackageClauseOnly|parser.ParseComments)
		require.NoError(t, err)
		if syntax.Name.Name != "main" {
			comments[path.Dir(file)] += syntax.Doc.Text()
		}
	}
	for dir, comment := range comments {
		assert.NotEqual(t, slices.Contains(public, dir), strings.Contains(comment, notice),
			"%s must either be public or say %q", dir, notice)
	}
}
