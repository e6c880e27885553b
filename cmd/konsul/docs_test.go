package main

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/server/config"
)

// documents are the pages for users and contributors, by path.
func documents(t *testing.T) map[string]string {
	t.Helper()
	var paths []string
	for _, pattern := range []string{"*.md", "bench/*.md", "docs/*.md", "docs/*/*.md"} {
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

// The files that the architecture document names must exist.
func TestTheArchitectureNamesFilesThatExist(t *testing.T) {
	names := regexp.MustCompile("`([a-z/]+/[a-z]+\\.go)`").FindAllStringSubmatch(documents(t)["../../docs/architecture.md"], -1)
	require.NotEmpty(t, names)
	for _, name := range names {
		require.FileExists(t, filepath.Join("../..", name[1]))
	}
}

// Each alert links to its own section of the guide, and each section belongs to an alert.
func TestEveryAlertIsDocumented(t *testing.T) {
	const guide = "docs/guides/alerts.md"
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
	for _, heading := range regexp.MustCompile(`(?m)^## (.*)$`).FindAllSubmatch(page, -1) {
		sections = append(sections, string(heading[1]))
	}
	require.ElementsMatch(t, alerts, sections)
}

func TestEveryOptionIsDocumented(t *testing.T) {
	text := documents(t)["../../docs/reference/configuration.md"]
	defaults := config.Default()
	for _, o := range config.Options() {
		row := fmt.Sprintf("\n| `%s` | `%s` | ", o.Key, o.Env)
		if value := shown(o.Get(&defaults)); value != "" {
			row += "`" + value + "`"
		}
		require.Contains(t, text, row)
		require.True(t, o.Alias == "" || strings.Contains(text, "also `--"+o.Alias+"`"), "--%s is not in docs/reference/configuration.md", o.Alias)
	}
}

// shown formats a default as in the documents; "" if there is none.
func shown(value any) string {
	switch v := value.(type) {
	case time.Duration:
		return strings.TrimSuffix(v.String(), "m0s") + map[bool]string{true: "m"}[strings.HasSuffix(v.String(), "m0s")]
	case []string:
		return strings.Join(v, ",")
	}
	return fmt.Sprint(value)
}

func TestEveryCommandIsDocumented(t *testing.T) {
	text := documents(t)["../../docs/reference/cli.md"]
	common := []string{"http-addr", "timeout", "json", "token-file", "help", "version", "cacert", "client-cert", "client-key", "tls-server-name"}
	for _, name := range common[:4] {
		require.Contains(t, text, "\n| `--"+name+"` |")
	}
	var walk func(cmd *cobra.Command)
	walk = func(cmd *cobra.Command) {
		section := text // flags of a group may be documented anywhere
		if !cmd.HasSubCommands() {
			_, after, found := strings.Cut(text, "\n### "+cmd.CommandPath()+"\n")
			require.True(t, found, "%s is not in docs/reference/cli.md", cmd.CommandPath())
			section, _, _ = strings.Cut(after, "\n#")
		}
		cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
			if f.Hidden || slices.Contains(common, f.Name) || isOption(cmd, f.Name) {
				return
			}
			require.Regexp(t, "`--"+f.Name+"[ `]", section, "%s --%s is not in docs/reference/cli.md", cmd.CommandPath(), f.Name)
		})
		for _, sub := range cmd.Commands() {
			if sub.IsAvailableCommand() && sub.Name() != "help" {
				walk(sub)
			}
		}
	}
	walk(rootCommand(program{}, func() {}))
}

// isOption reports whether a flag is an option of the node, which docs/reference/configuration.md describes.
func isOption(cmd *cobra.Command, name string) bool {
	node := cmd.Name() == "agent" || !cmd.HasParent()
	return node && slices.ContainsFunc(config.Options(), func(o config.Option) bool { return name == o.Flag || name == o.Alias })
}
