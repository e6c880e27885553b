package cli

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/client/wire"
)

// wildcards have a meaning in the patterns of shells and of Redis. Keys may contain them, so a
// prefix with one is not an error.
const wildcards = "*?["

// hintPattern explains an empty result on standard error, if prefix looks like a pattern. It only
// suggests a list, because a deletion of the shorter prefix could remove more than the user meant.
func hintPattern(cmd *cobra.Command, prefix string) {
	i := strings.IndexAny(prefix, wildcards)
	if i < 0 {
		return
	}
	list := "konsul kv list"
	if i > 0 {
		list += " " + wire.ShellOperand(prefix[:i])
	}
	fmt.Fprintf(cmd.ErrOrStderr(),
		"konsul: hint: %c is not a wildcard; find keys by their prefix with `%s`\n",
		prefix[i], list)
}

// hintUnusedPattern calls hintPattern if no key starts with prefix. It is for commands that stream
// their result.
func hintUnusedPattern(
	cmd *cobra.Command, c *client.Client, prefix string, options ...client.ReadOption,
) {
	if !strings.ContainsAny(prefix, wildcards) {
		return
	}
	first := client.ListOptions{Prefix: prefix, PageSize: 1}
	page, err := c.ListKeys(cmd.Context(), first, options...)
	if err == nil && len(page.Keys) == 0 {
		hintPattern(cmd, prefix)
	}
}

// hintExactMatch is hintPattern for the flags with these names, whose values must match exactly.
func hintExactMatch(cmd *cobra.Command, flags ...string) {
	for _, name := range flags {
		if strings.Contains(cmd.Flag(name).Value.String(), "*") {
			fmt.Fprintf(cmd.ErrOrStderr(), "konsul: hint: * is not a wildcard; --%s must match exactly\n", name)
		}
	}
}
