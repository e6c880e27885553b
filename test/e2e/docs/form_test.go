package docs

import (
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
)

const repositoryURL = "https://github.com/neogan74/konsul/blob/main/"

var (
	markdownLink = regexp.MustCompile(`\]\(([^)\s]+)\)`)
	heading      = regexp.MustCompile(`(?m)^#+ (.*)$`)
	notInAnchor  = regexp.MustCompile(`[^a-z0-9 _-]`)
)

// anchor returns the name under which GitHub links to a heading.
func anchor(title string) string {
	return strings.ReplaceAll(notInAnchor.ReplaceAllString(strings.ToLower(title), ""), " ", "-")
}

// links returns the page's links into the repository, as PATH or PATH#ANCHOR.
func (p page) links() []string {
	var targets []string
	for _, m := range markdownLink.FindAllStringSubmatch(p.prose, -1) {
		link := m[1]
		switch {
		case strings.HasPrefix(link, repositoryURL):
			targets = append(targets, strings.TrimPrefix(link, repositoryURL))
		case strings.HasPrefix(link, "#"):
			targets = append(targets, p.path+link)
		case !strings.Contains(link, ":"):
			targets = append(targets, path.Join(path.Dir(p.path), link))
		}
	}
	return targets
}

func checkLink(t *testing.T, from, target string) {
	t.Helper()
	file, want, _ := strings.Cut(target, "#")
	if _, err := os.Stat(filepath.Join(root, file)); err != nil {
		t.Errorf("%s links to %s, which does not exist", from, target)
		return
	}
	if want == "" {
		return
	}
	headings := heading.FindAllStringSubmatch(parsePage(file, read(t, file)).prose, -1)
	if !slices.ContainsFunc(headings, func(m []string) bool { return anchor(m[1]) == want }) {
		t.Errorf("%s links to %s, but the page has no such heading", from, target)
	}
}

func TestLinksLeadToFilesAndHeadings(t *testing.T) {
	for _, file := range files(t, `\.md$`) {
		for _, target := range parsePage(file, read(t, file)).links() {
			checkLink(t, file, target)
		}
	}
}

// Error messages, help texts, alerts and comments name pages, some with a heading in quotes.
func TestSourcesNamePagesThatExist(t *testing.T) {
	mention := regexp.MustCompile(`(?:"([A-Z][\w ?]+)\\?" in )?\b((?:test/e2e/)?docs/[\w/-]+\.md(?:#[\w-]+)?)`)
	for _, file := range files(t, `\.(go|md|proto|ya?ml|json|sh|service|env|txt|html|py|m?js)$`) {
		for line := range strings.Lines(read(t, file)) {
			if !strings.Contains(line, "docs/") {
				continue // The expression is too slow for the whole source.
			}
			for _, m := range mention.FindAllStringSubmatch(line, -1) {
				target := m[2]
				if m[1] != "" {
					target += "#" + anchor(m[1])
				}
				checkLink(t, file, target)
			}
		}
	}
}

// A design names tests as the evidence for its claims.
func TestDesignsNameTestsThatExist(t *testing.T) {
	declaration := regexp.MustCompile(`func (Test\w+)\(`)
	exists := map[string]bool{}
	for _, file := range files(t, `_test\.go$`) {
		for _, m := range declaration.FindAllStringSubmatch(read(t, file), -1) {
			exists[m[1]] = true
		}
	}
	mention := regexp.MustCompile("`(Test[A-Z]\\w+)`")
	for _, file := range files(t, `(DESIGN|docs/dependencies)\.md$`) {
		for _, m := range mention.FindAllStringSubmatch(read(t, file), -1) {
			assert.True(t, exists[m[1]], "%s names %s, which does not exist", file, m[1])
		}
	}
}

func TestTheReadmeListsEveryPage(t *testing.T) {
	const index = "README.md"
	linked := parsePage(index, read(t, index)).links()
	for _, file := range files(t, `^docs/.*\.md$`) {
		if !slices.Contains(linked, file) {
			t.Errorf("%s does not link to %s", index, file)
		}
	}
}

// A block must not escape the tests by accident, as through the language "bash" or a wrong mark.
func TestEveryBlockIsTestedOrSaysWhyNot(t *testing.T) {
	languages := []string{"sh", "console", "text", "yaml", "json", "hcl", "ini"}
	for _, p := range userPages(t) {
		for _, b := range p.blocks {
			var ok bool
			switch b.mark {
			case "":
				ok = slices.Contains(languages, b.language)
			case "test-repeat":
				ok = b.isRun()
			case "test-background":
				ok = b.language == "sh"
			case "test-file", "tested-by", "not-tested":
				ok = b.argument != ""
			case "test-source":
				ok = isExcerpt(b.text, read(t, b.argument))
			}
			if !ok {
				t.Errorf("%s:%d: the %q block does not fit its mark %q %s; see test/DESIGN.md",
					p.path, b.line, b.language, b.mark, b.argument)
			}
		}
	}
}

// isExcerpt reports whether source has the lines of excerpt, with any white space. The comment
// "..." stands for omitted lines.
func isExcerpt(excerpt, source string) bool {
	words := func(text string) string { return strings.Join(strings.Fields(text), " ") }
	rest := words(source)
	for _, part := range regexp.MustCompile(`(?m)^\s*(//|#) \.\.\.$`).Split(excerpt, -1) {
		_, after, found := strings.Cut(rest, words(part))
		if !found {
			return false
		}
		rest = after
	}
	return true
}

func TestIsExcerpt(t *testing.T) {
	const source = "\ta()\n\tb()\n\tc()\n"
	assert.True(t, isExcerpt("a()\n// ...\nc()\n", source))
	assert.False(t, isExcerpt("a()\nc()\n", source))
	assert.False(t, isExcerpt("c()\n// ...\na()\n", source))
}

func TestAPageIsSplitWhereAProcedureBeginsAnew(t *testing.T) {
	const text = "```sh\na\n```\n<!-- test-anew -->\n<!-- test: b -->\n```sh\nc\n```\n" +
		"<!-- test-anew -->\n<!-- test-repeat -->\n```sh\nd\n```\n"
	var got []string
	for _, part := range parsePage("page", text).parts() {
		var texts []string
		for _, b := range part.blocks {
			texts = append(texts, strings.TrimSpace(b.text))
		}
		got = append(got, strings.Join(texts, " "))
	}
	assert.Equal(t, []string{"a", "b c", "d"}, got)
}
