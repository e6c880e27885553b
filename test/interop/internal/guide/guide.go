// Package guide reads the examples of docs/, so that tests run what users copy.
package guide

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

var codeBlock = regexp.MustCompile("(?s)```\\w+\n(.*?)```")

// Block returns the first code block of a guide that contains a text.
func Block(t *testing.T, file, text string) string {
	t.Helper()
	dir, err := os.Getwd() // a test runs in the directory of its package
	require.NoError(t, err)
	root := dir[:strings.LastIndex(dir, "/test/interop/")]
	page, err := os.ReadFile(filepath.Join(root, "docs", file))
	require.NoError(t, err)
	for _, match := range codeBlock.FindAllStringSubmatch(string(page), -1) {
		if strings.Contains(match[1], text) {
			return match[1]
		}
	}
	t.Fatalf("the guide %s has no block with %q", file, text)
	return ""
}
