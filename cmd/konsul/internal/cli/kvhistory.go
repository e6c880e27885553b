package cli

import (
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/neogan74/konsul/client"
)

func kvHistory(f *kvFlags) *cobra.Command {
	var limit int
	var at uint64
	var stale bool
	cmd := &cobra.Command{
		Use:   "history KEY",
		Short: "Print the versions of a key",
		Long: "Print the writes and deletions of a key that the node's history has, the newest first.\n" +
			"Long values are shortened, except with --json. Exits with 3 if there is no version.",
		Example:           "  konsul kv history app/config\n  konsul kv history app/config --limit 5 --at 1042",
		Args:              keyArgs(1, 1),
		ValidArgsFunction: completeKeys(f),
		RunE: func(cmd *cobra.Command, args []string) error {
			what := "kv history " + readable([]byte(args[0]))
			return f.run(cmd, what, func(c *client.Client) error {
				h, err := c.History(cmd.Context(), args[0], limit, keyReadOptions(cmd, stale, at)...)
				switch {
				case err != nil:
					return err
				case len(h.Versions) == 0:
					text := fmt.Sprintf("%s: key not found in the history, which goes back to index %d", what, max(h.OldestIndex, 1))
					return &ExitError{Code: exitNotFound, Err: &explained{text: text, cause: &client.Error{Code: "key_not_found", Op: -1}}}
				case f.json:
					return printJSON(cmd.OutOrStdout(), h)
				}
				return printHistory(cmd, h)
			})
		},
	}
	cmd.Flags().IntVar(&limit, "limit", 20, "print at most this many versions, up to 1000")
	cmd.Flags().Uint64Var(&at, "at", 0, "print the versions up to this index")
	cmd.Flags().BoolVar(&stale, "stale", false, "read the node's local state, without contacting the leader")
	return cmd
}

// historyValueLen is how many bytes of a value the table has.
const historyValueLen = 80

func printHistory(cmd *cobra.Command, h client.History) error {
	rows := [][]string{{"INDEX", "TIME", "CHANGE", "VALUE"}}
	for _, v := range h.Versions {
		when := "-"
		change := "put"
		value := v.Entry.Value
		if !v.Time.IsZero() {
			when = v.Time.Format(time.RFC3339)
		}
		if v.Deleted {
			change = "delete"
		}
		text := readable(value[:min(len(value), historyValueLen)])
		if len(value) > historyValueLen {
			text += fmt.Sprintf("... (%d bytes)", len(value))
		}
		rows = append(rows, []string{number(v.Index), when, change, text})
	}
	if err := table(cmd.OutOrStdout(), rows); err != nil || h.Next == 0 {
		return err
	}
	_, err := fmt.Fprintf(cmd.ErrOrStderr(), "there are older versions: continue with --at %d\n", h.Next)
	return err
}
