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
	paths, err := filepath.Glob("../../docs/*.md")
	require.NoError(t, err)
	require.NotEmpty(t, paths)
	texts := make(map[string]string)
	for _, path := range append(paths, "../../README.md", "../../CONTRIBUTING.md", "../../SECURITY.md", "../../CHANGELOG.md", "../../bench/README.md") {
		text, err := os.ReadFile(path)
		require.NoError(t, err)
		texts[path] = string(text)
	}
	return texts
}

// anchors are the names under which GitHub links to the headings of a page.
func anchors(text string) (names []string) {
	for _, m := range regexp.MustCompile(`(?m)^#+ (.*)$`).FindAllStringSubmatch(text, -1) {
		name := regexp.MustCompile(`[^a-z0-9 _-]`).ReplaceAllString(strings.ToLower(m[1]), "")
		names = append(names, strings.ReplaceAll(name, " ", "-"))
	}
	return names
}

func TestDocumentsLinkToWhatExists(t *testing.T) {
	for path, text := range documents(t) {
		for _, link := range regexp.MustCompile(`\]\(([^)\s]+)\)`).FindAllStringSubmatch(text, -1) {
			if strings.Contains(link[1], "://") {
				continue
			}
			file, anchor, _ := strings.Cut(link[1], "#")
			target := path
			if file != "" {
				target = filepath.Join(filepath.Dir(path), file)
			}
			linked, err := os.ReadFile(target)
			if err != nil {
				_, err = os.Stat(target) // a directory
			}
			require.NoError(t, err, "%s links to %s", path, link[1])
			require.True(t, anchor == "" || slices.Contains(anchors(string(linked)), anchor), "%s links to %s, which has no such heading", path, link[1])
		}
	}
}

// The files that the architecture document names must exist.
func TestTheArchitectureNamesFilesThatExist(t *testing.T) {
	names := regexp.MustCompile("`([a-z/]+/[a-z]+\\.go)`").FindAllStringSubmatch(documents(t)["../../docs/architecture.md"], -1)
	require.NotEmpty(t, names)
	for _, name := range names {
		require.FileExists(t, filepath.Join("../..", name[1]))
	}
}

func TestEveryAlertIsDocumented(t *testing.T) {
	rules, err := os.ReadFile("../../deploy/prometheus.rules.yml")
	require.NoError(t, err)
	alerts := regexp.MustCompile(`- alert: (\w+)`).FindAllStringSubmatch(string(rules), -1)
	require.NotEmpty(t, alerts)
	for _, alert := range alerts {
		require.Contains(t, documents(t)["../../docs/operations.md"], "`"+alert[1]+"`")
	}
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
