// Package docs tests the documents: it checks their links and their form, and with the build tag
// e2e it runs their commands. test/DESIGN.md says how to write a page for it.
package docs

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// root is the directory of the repository. All paths in this package are relative to it.
const root = "../../.."

// singleNodeScript has the commands for a single node that no page has.
const singleNodeScript = "test/e2e/docs/testdata/guide.md"

// page is a Markdown file.
type page struct {
	path   string
	prose  string // the text outside of blocks
	blocks []block
}

// block is a fenced block, or the shell code of a comment <!-- test: CODE -->.
type block struct {
	line     int // of the first line of the text
	language string
	text     string
	// The comment <!-- MARK: ARGUMENT --> before a block says how to test it.
	mark, argument string
	// anew is set for the first block of a procedure that needs nothing from the blocks before it.
	anew bool
}

// parts splits the page at each comment <!-- test-anew -->.
func (p page) parts() []page {
	parts := []page{{path: p.path}}
	for _, b := range p.blocks {
		if b.anew {
			parts = append(parts, page{path: p.path})
		}
		last := &parts[len(parts)-1]
		last.blocks = append(last.blocks, b)
	}
	return parts
}

// isRun reports whether TestPages runs the block in a shell.
func (b block) isRun() bool {
	isShell := b.language == "sh" || b.language == "console"
	return isShell && (b.mark == "" || b.mark == "test-repeat" || b.mark == "test-background")
}

var (
	fenceLine = regexp.MustCompile("^( *)```(\\w*)")
	markLine  = regexp.MustCompile(`^ *<!-- ([a-z-]*test[a-z-]*)(?:: (.*))? -->`)
)

func parsePage(path, text string) page {
	p := page{path: path}
	var prose strings.Builder
	var next block
	var indent string // of a block in a list
	for i, line := range strings.SplitAfter(text, "\n") {
		fence := fenceLine.FindStringSubmatch(line)
		mark := markLine.FindStringSubmatch(line)
		inBlock := next.line > 0
		switch {
		case inBlock && fence != nil:
			p.blocks = append(p.blocks, next)
			next = block{}
		case inBlock:
			next.text += strings.TrimPrefix(line, indent)
		case fence != nil:
			indent = fence[1]
			next.line = i + 2
			next.language = fence[2]
		case mark == nil:
			prose.WriteString(line)
		case mark[1] == "test":
			p.blocks = append(p.blocks, block{line: i + 1, language: "sh", text: mark[2], anew: next.anew})
			next.anew = false
		case mark[1] == "test-anew":
			next.anew = true
		default:
			next.mark, next.argument = mark[1], mark[2]
		}
	}
	p.prose = prose.String()
	return p
}

// files returns the files of the repository whose paths match the pattern.
func files(t *testing.T, pattern string) []string {
	t.Helper()
	wanted := regexp.MustCompile(pattern)
	notOurs := regexp.MustCompile(`^(\.[^/]+|bin|data|backups|secrets)$`)
	var paths []string
	err := fs.WalkDir(os.DirFS(root), ".", func(path string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && notOurs.MatchString(path) && path != ".github":
			return fs.SkipDir
		case entry.Type().IsRegular() && wanted.MatchString(path):
			paths = append(paths, path)
		}
		return nil
	})
	require.NoError(t, err)
	require.NotEmpty(t, paths)
	return paths
}

func read(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(root, path))
	require.NoError(t, err)
	return string(text)
}

// userPages returns the README, the pages of docs/ and singleNodeScript.
func userPages(t *testing.T) []page {
	t.Helper()
	var pages []page
	for _, path := range append(files(t, `^(README|docs/.*)\.md$`), singleNodeScript) {
		pages = append(pages, parsePage(path, read(t, path)))
	}
	return pages
}
