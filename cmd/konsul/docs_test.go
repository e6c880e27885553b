package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// documents are the pages for users and contributors, by path.
func documents(t *testing.T) map[string]string {
	t.Helper()
	var paths []string
	for _, pattern := range []string{"*.md", "docs/*.md"} {
		found, err := filepath.Glob("../../" + pattern)
		require.NoError(t, err)
		require.NotEmpty(t, found)
		paths = append(paths, found...)
	}
	texts := make(map[string]string)
	for _, path := range paths {
		text, err := os.ReadFile(path)
		require.NoError(t, err)
		texts[path] = string(text)
	}
	return texts
}

func TestTheArchitectureNamesFilesThatExist(t *testing.T) {
	goFile := regexp.MustCompile("`([a-z0-9/]+/[a-z_]+\\.go)`")
	names := goFile.FindAllStringSubmatch(documents(t)["../../docs/architecture.md"], -1)
	require.NotEmpty(t, names)
	for _, name := range names {
		require.FileExists(t, filepath.Join("../..", name[1]))
	}
}

// Each alert links to its own section of the guide, and each section belongs to an alert.
func TestEveryAlertIsDocumented(t *testing.T) {
	const guide = "docs/monitoring.md"
	const url = "https://github.com/neogan74/konsul/blob/main/" + guide
	rules, err := os.ReadFile("../../deploy/prometheus.rules.yml")
	require.NoError(t, err)
	var alerts []string
	for _, rule := range strings.Split(string(rules), "- alert: ")[1:] {
		name, _, _ := strings.Cut(rule, "\n")
		require.Contains(t, rule, " runbook_url: "+url+"#"+strings.ToLower(name)+"\n")
		alerts = append(alerts, name)
	}
	require.NotEmpty(t, alerts)

	page, err := os.ReadFile("../../" + guide)
	require.NoError(t, err)
	var sections []string
	for _, heading := range regexp.MustCompile(`(?m)^### (.*)$`).FindAllSubmatch(page, -1) {
		sections = append(sections, string(heading[1]))
	}
	require.ElementsMatch(t, alerts, sections)
}
