package cli

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/client/wire"
)

func kvHistory(f *kvFlags) *cobra.Command {
	var limit int
	var read readFlags
	cmd := &cobra.Command{
		Use:   "history KEY",
		Short: "Print the versions of a key",
		Long: "Print the versions of a key with their times and authors, the newest first.\n" +
			"Long values are shortened, except with --json.",
		Example:           "  konsul kv history app/config\n  konsul kv history app/config --limit 5 --at 1042",
		Args:              keyArgs(1, 1),
		ValidArgsFunction: completeKeys(f),
		RunE: func(cmd *cobra.Command, args []string) error {
			what := "kv history " + readable([]byte(args[0]))
			return f.run(cmd, what, func(c *client.Client) error {
				h, err := c.History(cmd.Context(), args[0], limit, read.options()...)
				read.report(cmd)
				switch {
				case err != nil:
					return err
				case len(h.Versions) == 0:
					text := fmt.Sprintf("%s: key not found in the history, which is complete after index %d; `konsul kv log` takes a prefix", what, max(h.OldestIndex, 1))
					return &ExitError{Code: exitNotFound, Err: &explained{text: text, cause: &client.Error{Code: "key_not_found", Op: -1}}}
				case f.json:
					return printJSON(cmd.OutOrStdout(), historyJSON{h, read.meta.Index})
				}
				return printHistory(cmd, h)
			})
		},
	}
	cmd.Flags().IntVar(&limit, "limit", 20, "print at most this many versions, up to 1000")
	cmd.Flags().Var(pointFlag{&read.at}, "at", "print the versions up to "+pointHelp)
	registerStale(cmd, &read.stale)
	return cmd
}

// historyJSON is a page of versions with the index of the state that was read.
type historyJSON struct {
	client.History
	Index uint64 `json:"index"`
}

// historyValueLen is how many bytes of a value the table has.
const historyValueLen = 80

func printHistory(cmd *cobra.Command, h client.History) error {
	rows := [][]string{{"INDEX", "TIME", "AUTHOR", "CHANGE", "VALUE", "MESSAGE"}}
	for _, v := range h.Versions {
		change := wire.KeyUpdated
		value := v.Entry.Value
		if v.Deleted {
			change = wire.KeyDeleted
		} else if v.Entry.CreateIndex == v.Index {
			change = wire.KeyCreated
		}
		text := readable(value[:min(len(value), historyValueLen)])
		if len(value) > historyValueLen {
			text += fmt.Sprintf("... (%d bytes)", len(value))
		}
		author, message := dash(readable([]byte(v.Author))), readable([]byte(v.Message))
		row := []string{number(v.Index), timeCell(v.Time), author, change, text, message}
		rows = append(rows, row)
	}
	if err := table(cmd.OutOrStdout(), trimMessages(rows)); err != nil {
		return err
	}
	switch oldest := h.Versions[len(h.Versions)-1]; {
	case h.Next != 0:
		fmt.Fprintf(cmd.ErrOrStderr(), "there are older versions: continue with --at %d\n", h.Next)
	case oldest.Entry.CreateIndex != oldest.Index:
		fmt.Fprintf(cmd.ErrOrStderr(), "older versions are not in the history, which is complete after index %d; if the key was busy, `konsul kv log` may have some\n", h.OldestIndex)
	}
	return nil
}
