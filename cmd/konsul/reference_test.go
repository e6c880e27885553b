package main

import (
	"cmp"
	"flag"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/repository"
	"github.com/neogan74/konsul/server/config"
)

var updateReference = flag.Bool("update", false, "write docs/cli.md")

const generatedMarker = "<!-- `make generate` generates the rest from the help texts. -->\n"

func TestTheCommandReferenceIsCurrent(t *testing.T) {
	const path = "../../docs/cli.md"
	page, err := os.ReadFile(path)
	require.NoError(t, err)
	introduction, _, found := strings.Cut(string(page), generatedMarker)
	require.True(t, found, "the page lacks %s", generatedMarker)

	root := rootCommand(program{}, func() {})
	r := &reference{introduction: introduction, common: subcommand(t, root, "kv").PersistentFlags()}
	r.common.VisitAll(func(f *pflag.Flag) {
		require.Contains(t, introduction, "\n| `--"+f.Name+"` |")
	})
	for _, group := range commandGroups {
		r.paragraph("## " + group.title)
		for _, name := range group.commands {
			r.command(subcommand(t, root, name))
		}
	}
	want := introduction + generatedMarker + r.text.String()
	if *updateReference {
		require.NoError(t, os.WriteFile(path, []byte(want), 0o644))
		return
	}
	require.True(t, want == string(page), "%s differs from the help texts: run `make generate`", path)
}

// subcommand returns the command of root with this name.
func subcommand(t *testing.T, root *cobra.Command, name string) *cobra.Command {
	t.Helper()
	cmd, _, err := root.Find([]string{name})
	require.NoError(t, err)
	return cmd
}

// reference writes help texts as Markdown.
type reference struct {
	text         strings.Builder
	introduction string
	common       *pflag.FlagSet // the introduction describes them
}

func (r *reference) paragraph(text string) { r.text.WriteString("\n" + text + "\n") }

// command writes the sections of cmd and its subcommands.
func (r *reference) command(cmd *cobra.Command) {
	r.paragraph("### " + cmd.CommandPath())
	if synopsis := strings.TrimSuffix(cmd.UseLine(), " [flags]"); synopsis != cmd.CommandPath() {
		r.paragraph("`" + synopsis + "`")
	}
	for text := range strings.SplitSeq(cmp.Or(cmd.Long, cmd.Short+"."), "\n\n") {
		if block, indented := strings.CutPrefix(text, "  "); indented {
			r.paragraph("```text\n" + strings.ReplaceAll(block, "\n  ", "\n") + "\n```")
		} else {
			r.paragraph(markdown(text))
		}
	}
	var items, shared []string
	cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
		switch {
		case f.Hidden, r.describedElsewhere(cmd, f):
		case strings.Contains(r.introduction, flagItem(f)+"\n"):
			shared = append(shared, "[`--"+f.Name+"`](#shared-flags)")
		default:
			items = append(items, flagItem(f))
		}
	})
	if len(shared) > 0 {
		items = append(items, "- "+strings.Join(shared, ", "))
	}
	if len(items) > 0 {
		r.paragraph(strings.Join(items, "\n"))
	}
	for _, sub := range cmd.Commands() {
		r.command(sub)
	}
}

// describedElsewhere reports whether f is an option of the node, or a common flag with its usual
// meaning and default.
func (r *reference) describedElsewhere(cmd *cobra.Command, f *pflag.Flag) bool {
	if cmd.Name() == "agent" {
		return slices.ContainsFunc(config.Options(), func(o config.Option) bool {
			return f.Name == o.Flag || f.Name == o.Alias
		})
	}
	common := r.common.Lookup(f.Name)
	return common != nil && common.Usage == f.Usage && common.DefValue == f.DefValue
}

// placeholders are the names of flag values whose Go type would be unclear.
var placeholders = map[string]string{
	"int": "N", "uint": "N", "index|time": "POINT",
	"strings": "LIST", "stringToString": "LIST", "stringArray": "STRING",
}

// flagItem returns the list item for a flag.
func flagItem(f *pflag.Flag) string {
	kind, usage := pflag.UnquoteUsage(f)
	placeholder := cmp.Or(placeholders[kind], strings.ToUpper(kind))
	switch {
	case strings.HasSuffix(f.Name, "-file"), f.Name == "config":
		placeholder = "FILE"
	case strings.HasSuffix(f.Name, "-dir"):
		placeholder = "DIR"
	}
	name := strings.TrimSpace("--" + f.Name + " " + placeholder)
	if f.Shorthand != "" {
		name = "-" + f.Shorthand + ", " + name
	}
	item := "- `" + name + "`: " + markdown(usage)
	if value := strings.Trim(f.DefValue, "[]"); !slices.Contains(zeroValues, value) {
		item += " (default `" + value + "`)"
	}
	return item
}

var zeroValues = []string{"", "0", "0s", "false"}

// markup matches code, a page, a flag, a variable, or a character that is special in Markdown.
var markup = regexp.MustCompile("`[^`]+`|" + repository.URL + `docs/[\w-]+\.md(#[\w-]+)?|` +
	`--\w[\w-]*|[A-Z]+_[A-Z_]+|[<*]`)

// markdown converts a paragraph of a help text to one line of Markdown.
func markdown(text string) string {
	return markup.ReplaceAllStringFunc(strings.ReplaceAll(text, "\n", " "), func(s string) string {
		if page, isPage := strings.CutPrefix(s, repository.URL+"docs/"); isPage {
			return "[" + page + "](" + page + ")"
		}
		return "`" + strings.Trim(s, "`") + "`"
	})
}

// The page has exactly the program's options, with their variables and defaults. A default in
// words stands for an empty one.
func TestTheConfigurationReferenceIsCurrent(t *testing.T) {
	page, err := os.ReadFile("../../docs/configuration.md")
	require.NoError(t, err)
	row := regexp.MustCompile("(?m)^\\| `(.+?)` \\| (.*?) \\| (?:`(.+?)`)?")
	var documented, options [][]string
	for _, cells := range row.FindAllStringSubmatch(string(page), -1) {
		documented = append(documented, cells[1:])
	}
	defaults := config.Default()
	for _, o := range config.Options() {
		options = append(options, []string{o.Key, "`" + o.Env + "`", shown(o.Get(&defaults))})
		if o.Alias != "" {
			require.Contains(t, string(page), "`--"+o.Alias+"`")
		}
	}
	require.ElementsMatch(t, options, documented)
}

// shown formats a default as the page does.
func shown(value any) string {
	switch v := value.(type) {
	case time.Duration:
		if day := 24 * time.Hour; v >= 30*day {
			return fmt.Sprintf("%dd", v/day)
		}
		return strings.Replace(v.String(), "m0s", "m", 1)
	case []string:
		return strings.Join(v, ",")
	}
	return fmt.Sprint(value)
}
