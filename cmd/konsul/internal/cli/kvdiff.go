package cli

import (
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
		Use:   "diff [PREFIX] --from POINT",
		Short: "Print the difference between two states of the keys",
		Long: "Print the keys that were created, updated or deleted between two points in the\n" +
			"history, with a unified diff of each value. With --json, each page of the\n" +
			"result is one line. Differences do not change the exit status.",
		Example:           "  konsul kv diff app/ --from 10m\n  konsul kv diff --from 2026-03-01T09:30:00Z --to 1042 --keys-only",
		Args:              args(0, 1),
		ValidArgsFunction: completeKeys(f),
		RunE: func(cmd *cobra.Command, args []string) error {
			switch {
			case o.From.IsZero():
				return usage(cmd, "--from is required: an index, a time, or an age such as 10m; `konsul kv log` shows the newest changes")
			case len(args) > 0 && o.Prefix != "":
				return usage(cmd, "PREFIX and --prefix exclude each other")
			case len(args) > 0:
				o.Prefix = args[0]
			}
			o.Values = !keysOnly
			return f.stream(cmd, "kv diff", func(c *client.Client) error {
				return f.printDiff(cmd, c, o, read.options())
			})
		},
	}
	cmd.Flags().StringVar(&o.Prefix, "prefix", "", "the same as PREFIX")
	cmd.Flags().Var(pointFlag{&o.From}, "from", "the earlier state")
	cmd.Flags().Var(pointFlag{&o.To}, "to", "the later state (default: the newest)")
	cmd.Flags().BoolVar(&keysOnly, "keys-only", false, "print no values")
	registerStale(cmd, &read.stale)
	return cmd
}

func (f *kvFlags) printDiff(
	cmd *cobra.Command, c *client.Client, o client.DiffOptions, options []client.ReadOption,
) error {
	var from, to uint64
	count := 0
	err := c.Changes().Diff(cmd.Context(), o, func(page client.DiffPage) error {
		count += len(page.Differences)
		if f.json {
			return printJSON(cmd.OutOrStdout(), page)
		}
		from, to = page.From, page.To
		return printDifferences(cmd.OutOrStdout(), page.Differences)
	}, options...)
	if err == nil && count == 0 {
		hintPattern(cmd, o.Prefix)
	}
	if err == nil && !f.json {
		fmt.Fprintf(cmd.ErrOrStderr(), "%s between index %d and index %d\n", plural(count, "key differs", "keys differ"), from, to)
	}
	return err
}

func printDifferences(w io.Writer, all []client.Difference) error {
	for _, d := range all {
		title := d.Kind + " " + readable([]byte(d.Key))
		if d.Index > 0 {
			title += "  index " + number(d.Index)
		}
		if !d.Time.IsZero() {
			title += "  " + wire.FormatTime(d.Time)
		}
		if d.Author != "" {
			title += "  by " + readable([]byte(d.Author))
		}
		details := entryDiff(d.Before, d.After)
		if d.Kind == wire.KeyUpdated && d.Before == nil && d.After != nil {
			details = "  (the stored value is hidden)\n" + entryDiff(nil, &client.Entry{Value: d.After.Value})
		}
		if _, err := io.WriteString(w, title+"\n"+details); err != nil {
			return err
		}
	}
	return nil
}
