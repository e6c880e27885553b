package cli

import (
	"bufio"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/client/wire"
)

func kvDiff(f *kvFlags) *cobra.Command {
	var o client.DiffOptions
	var keysOnly bool
	var read readFlags
	cmd := &cobra.Command{
		Use:   "diff {[PREFIX] --from POINT | PREFIX OTHER}",
		Short: "Compare two states of the keys, or two prefixes",
		Long: "Print the keys that were created, updated or deleted after a point in the\n" +
			"history, with a unified diff of each value. With --json, each page of the\n" +
			"result is one line. Differences do not change the exit status.\n\n" +
			"With two prefixes, compare their keys at one index: the newest, or --to. Lines\n" +
			"with `-` are from PREFIX, and lines with `+` from OTHER. A missing slash at\n" +
			"the end of each is added. If one prefix contains the other, the shorter omits\n" +
			"the keys of the longer. It is an error if neither has a key. A key that the\n" +
			"token may not read counts as missing. With --json, a key is `deleted` if only\n" +
			"PREFIX has it, and `created` if only OTHER has it.",
		Example: "  konsul kv diff app/ --from 10m\n" +
			"  konsul kv diff --from 2026-03-01T09:30:00Z --to 1042 --keys-only\n" +
			"  konsul kv diff staging/ prod/",
		Args: args(0, 2),
		ValidArgsFunction: func(cmd *cobra.Command, _ []string, typed string) ([]string, cobra.ShellCompDirective) {
			return completeKeys(f)(cmd, nil, typed) // both arguments are prefixes
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			switch {
			case len(args) == 2 && !o.From.IsZero():
				return usage(cmd,
					"--from and a second prefix exclude each other; --to compares two prefixes in an earlier state")
			case len(args) == 2:
				read.at = o.To
				return f.diffPrefixes(cmd, args[0], args[1], keysOnly, read)
			case o.From.IsZero():
				return usage(cmd, "a second prefix or --from is required: an index, a time, or an age such as 10m; "+
					"`konsul kv log` shows the newest changes")
			case len(args) > 0:
				o.Prefix = args[0]
			}
			o.Values = !keysOnly
			return f.stream(cmd, "kv diff", func(c *client.Client) error {
				return f.printDiff(cmd, c, o, read.options())
			})
		},
	}
	cmd.Flags().Var(pointFlag{&o.From}, "from", fromHelp)
	cmd.Flags().Var(pointFlag{&o.To}, "to", "ignore the changes after this point")
	cmd.Flags().BoolVar(&keysOnly, "keys-only", false, "print no values")
	registerStale(cmd, &read.stale)
	return cmd
}

func (f *kvFlags) printDiff(
	cmd *cobra.Command, c *client.Client, o client.DiffOptions, options []client.ReadOption,
) error {
	var from, to uint64
	count := 0
	collectRarely()
	err := c.Changes().Diff(cmd.Context(), o, func(page client.DiffPage) error {
		count += len(page.Differences)
		if f.json {
			return printJSON(cmd.OutOrStdout(), page)
		}
		from, to = page.From, page.To
		return printDifferences(cmd.OutOrStdout(), page.Differences, false)
	}, options...)
	if err == nil && count == 0 {
		hintPattern(cmd, o.Prefix)
	}
	if err == nil && !f.json {
		fmt.Fprintf(cmd.ErrOrStderr(), "%s between index %d and index %d\n",
			plural(count, "key differs", "keys differ"), from, to)
	}
	return err
}

func printDifferences(out io.Writer, all []client.Difference, hidesStored bool) error {
	w := bufio.NewWriterSize(out, outputBuffer)
	for _, d := range all {
		title := d.Kind + " " + readable([]byte(d.Key))
		if d.Index > 0 {
			title += "  index " + number(d.Index)
		}
		if !d.Time.IsZero() {
			title += "  " + wire.FormatTime(d.Time)
		}
		if d.Author != "" {
			title += "  by " + prose(d.Author)
		}
		details := entryDiffHiding(d.Before, d.After, hidesStored)
		if _, err := io.WriteString(w, title+"\n"+details); err != nil {
			return err
		}
	}
	return w.Flush()
}
