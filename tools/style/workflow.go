package main

import (
	"path"
	"regexp"
	"strings"
)

var (
	pinned   = regexp.MustCompile(`@[0-9a-f]{40} # v\d+\.\d+\.\d+$`)
	readOnly = regexp.MustCompile(`(?m)^permissions:\n  contents: read\n+\w`)
)

// checkWorkflow limits the harm from an action that was taken over. Its owner can move a tag to
// other code, but not a commit. And only the jobs of a release get a token that can write.
func (c *checker) checkWorkflow(file, text string) {
	if !readOnly.MatchString(text) {
		c.report(file, 1, `give the workflow only the permission "contents: read"`)
	}
	for i, line := range strings.Split(text, "\n") {
		if strings.Contains(line, "uses:") && !pinned.MatchString(line) {
			c.report(file, i+1, "pin the action: @COMMIT # vX.Y.Z")
		}
		ofJob := strings.Index(line, "permissions:") > 0
		if ofJob && path.Base(file) != "release.yml" {
			c.report(file, i+1, "only a job of release.yml may have its own permissions")
		}
	}
}
