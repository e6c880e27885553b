package kvsource

import (
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/text/unicode/norm"

	"github.com/neogan74/konsul/internal/setting"
)

// This file decides which names an apply leaves out. It neither writes nor prunes their keys.

var (
	// leftover matches what editors, file managers and archivers put beside the user's files.
	leftover = regexp.MustCompile(`(?is)^(.*~|#.*#|~\$.*|.*\.sw[op]|.*:Zone\.Identifier|` +
		`(eh)?thumbs\.db|desktop\.ini|Icon\r|__MACOSX)$`)
	// routine matches the hidden names that are never configuration, and need no message.
	// Kubernetes keeps the files of a ConfigMap behind names with two dots.
	routine = regexp.MustCompile(`^\.(git(ignore|attributes|keep|modules)?|DS_Store|konsul-pull|\..*)$`)
)

// anyFolders is the part of a pattern that matches any number of folders.
const anyFolders = "**"

// pattern has the parts between the slashes of a pattern, as in a .gitignore file.
type pattern []string

// parsePattern refuses a pattern that would miss the keys that it is meant to keep from --prune.
func parsePattern(typed, prefix string) (pattern, error) {
	text, err := setting.Name.Clean(typed)
	if err != nil {
		return nil, fmt.Errorf("--exclude %q %w", typed, err)
	}
	body, isFolder := strings.CutSuffix(norm.NFC.String(text), "/")
	p := pattern(strings.Split(strings.ReplaceAll(body, "[!", "[^"), "/"))
	switch {
	case strings.HasPrefix(text, "!"):
		return nil, fmt.Errorf("--exclude %q: exceptions with ! are not supported; use a narrower pattern", text)
	case strings.Count(text, ",") > strings.Count(text, `\,`):
		return nil, fmt.Errorf(`--exclude %q has a comma; repeat the flag for each pattern, or write \,`, text)
	case strings.HasPrefix(text, prefix) && prefix != "/":
		return nil, fmt.Errorf("--exclude %q begins with the prefix; write only the part of the key after it, "+
			"or begin with / if that part repeats the prefix", text)
	case len(p) == 1:
		p = pattern{anyFolders, p[0]}
	case p[0] == "" || p[0] == ".":
		p = p[1:]
	}
	for _, part := range p {
		_, err := path.Match(part, "")
		if err != nil || part == "" || part == "." || part == ".." {
			return nil, fmt.Errorf("--exclude %q is not a pattern for the names in the source; "+
				"write it like '*.md', 'docs/' or 'db/password'", text)
		}
	}
	if isFolder {
		p = append(p, anyFolders)
	}
	return p, nil
}

// matches reports whether p matches a name, or a folder above it. The last part of a folder is "".
func (p pattern) matches(parts []string) bool {
	// After a mismatch only the last ** takes another part, or each would multiply the time.
	var retry pattern
	var rest []string
	for len(p) > 0 && len(parts) > 0 {
		switch isMatch, _ := path.Match(p[0], parts[0]); { // parsePattern has checked the syntax
		case p[0] == anyFolders:
			retry, rest = p, parts[1:]
			p = p[1:]
		case isMatch:
			p, parts = p[1:], parts[1:]
		case retry == nil:
			return false
		default:
			p, parts = retry, rest
		}
	}
	return len(p) == 0
}

// excludes reports whether Options.Exclude matches a key, or a folder that ends with a slash.
func (k *Keys) excludes(key string) bool {
	return slices.ContainsFunc(k.patterns, func(p pattern) bool {
		return p.matches(strings.Split(norm.NFC.String(strings.TrimPrefix(key, k.prefix)), "/"))
	})
}

// leavesOut reports whether a stored key must stay although it is not among the items.
func (k *Keys) leavesOut(key string) bool {
	if _, isItem := k.Items[key]; isItem {
		return false
	}
	for name, more := norm.NFC.String(key), true; more; name, _, more = strings.CutLast(name, "/") {
		if k.ignored[name] {
			return true
		}
	}
	return k.excludes(key)
}
