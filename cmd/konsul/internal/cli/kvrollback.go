package cli

import (
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/client/wire"
)

func kvRollback(f *kvFlags) *cobra.Command {
	var o client.RollbackOptions
	var yes bool
	cmd := &cobra.Command{
		Use:   "rollback --prefix PREFIX --to INDEX",
		Short: "Roll keys back to an earlier index",
		Long: "Roll the keys that start with PREFIX back to INDEX, with new writes: restore deleted\n" +
			"keys, revert changed keys and delete later keys. Locked, ephemeral and expired keys are\n" +
			"skipped. A key that another client writes meanwhile is kept, and the exit status is 1.\n" +
			"On a terminal the command shows the numbers of keys and asks for confirmation. Repeat it if it is interrupted.",
		Example: "  konsul kv rollback --prefix app/ --to 1042 --dry-run\n  konsul kv rollback --prefix app/ --to 1042",
		Args:    args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			switch {
			case o.All == (o.Prefix != ""):
				return usage(cmd, "either --prefix with a value or --all is required")
			case o.To == 0:
				return usage(cmd, "--to INDEX is required; `konsul kv history KEY` shows the indexes of a key")
			}
			return f.stream(cmd, "kv rollback", func(c *client.Client) (err error) {
				if !o.DryRun && !yes && interactive(cmd) {
					o.From, err = confirmRollback(cmd, c, o)
					if err != nil {
						return err
					}
				}
				result, err := rollback(cmd, c, o)
				if err != nil {
					return err
				}
				return f.reportRollback(cmd, o, result)
			})
		},
	}
	cmd.Flags().StringVar(&o.Prefix, "prefix", "", "roll back the keys with this prefix")
	cmd.Flags().BoolVar(&o.All, "all", false, "all keys, instead of --prefix")
	cmd.Flags().Uint64Var(&o.To, "to", 0, "the index to roll back to")
	cmd.Flags().BoolVar(&o.DryRun, "dry-run", false, "count the keys, change nothing")
	cmd.Flags().BoolVar(&yes, "yes", false, "skip the confirmation prompt")
	return cmd
}

// confirmRollback shows a dry run and asks. It returns the index of the state that the dry run
// read.
func confirmRollback(cmd *cobra.Command, c *client.Client, o client.RollbackOptions) (uint64, error) {
	o.DryRun = true
	plan, err := rollback(cmd, c, o)
	if err != nil || !changesKeys(plan) {
		return plan.From, err
	}
	fmt.Fprintln(cmd.ErrOrStderr(), describeRollback(o, plan))
	return plan.From, Confirm(cmd, cmd.ErrOrStderr())
}

// rollback calls the node. Its errors say how to continue, even after an interrupt.
func rollback(cmd *cobra.Command, c *client.Client, o client.RollbackOptions) (client.RollbackResult, error) {
	defer interruptible(cmd)()
	line := newProgressLine(cmd.ErrOrStderr())
	line.show("comparing with index %d ...", o.To)
	defer line.clear()
	result, err := c.Backups().Rollback(cmd.Context(), o)
	var text string
	switch failed, ok := errors.AsType[*client.Error](err); {
	case ok && client.IsCompacted(err):
		text = fmt.Sprintf("the history of %s begins at index %d, after index %d; another node may have more of it, "+
			"and `konsul backup restore SOURCE --until TIME` restores all data from backups", failed.Address, failed.OldestIndex, o.To)
	case ok && !o.DryRun && result.From > 0 && (failed.Status == 0 || failed.Status >= http.StatusTooManyRequests):
		text = fmt.Sprintf("%s; some keys may be rolled back: repeat the command to finish, or undo it with: %s",
			Reason(err), undoCommand(cmd, o.Prefix, result.From))
	default:
		return result, err
	}
	return result, &ExitError{Code: exitFailed, Err: &explained{text: "kv rollback: " + text, cause: err}}
}

func changesKeys(r client.RollbackResult) bool { return r.Restored+r.Reverted+r.Deleted > 0 }

func (f *kvFlags) reportRollback(cmd *cobra.Command, o client.RollbackOptions, r client.RollbackResult) error {
	doc := map[string]any{"from": r.From, "restored": r.Restored, "reverted": r.Reverted, "deleted": r.Deleted,
		"unchanged": r.Unchanged, "skipped": r.Skipped, "conflicts": r.Conflicts}
	if !o.DryRun && changesKeys(r) {
		doc["undo"] = undoCommand(cmd, o.Prefix, r.From)
	}
	if err := f.doneWithUndo(cmd, doc, describeRollback(o, r)); err != nil || r.Conflicts == 0 {
		return err
	}
	return fmt.Errorf("%d keys are not rolled back, because other clients changed them meanwhile: %s; repeat the command to overwrite them",
		r.Conflicts, someKeys(r.ConflictKeys, r.Conflicts))
}

func describeRollback(o client.RollbackOptions, r client.RollbackResult) string {
	format := "rolled back to index %d: %d keys restored, %d reverted, %d deleted, %d unchanged"
	if o.DryRun {
		format = "a rollback to index %d would restore %d keys, revert %d, delete %d and leave %d unchanged"
	}
	text := fmt.Sprintf(format, o.To, r.Restored, r.Reverted, r.Deleted, r.Unchanged)
	if r.Skipped > 0 {
		text += fmt.Sprintf("\n%d locked, ephemeral or expired keys are skipped: %s", r.Skipped, someKeys(r.SkippedKeys, r.Skipped))
	}
	return text
}

// someKeys lists the first of total keys.
func someKeys(first []string, total uint64) string {
	var names []string
	for _, key := range first {
		names = append(names, readable([]byte(key)))
	}
	if total > uint64(len(first)) {
		names = append(names, "...")
	}
	return strings.Join(names, ", ")
}

// undoCommand returns a rollback with the connection flags of cmd, so that it reaches the same
// cluster.
func undoCommand(cmd *cobra.Command, prefix string, index uint64) string {
	var flags []string
	cmd.InheritedFlags().VisitAll(func(f *pflag.Flag) {
		if f.Changed && f.Name != "json" {
			flags = append(flags, "--"+f.Name, f.Value.String())
		}
	})
	return wire.UndoCommand(prefix, index, flags...)
}

// doneWithUndo is like done. Without --json it prints the field "undo" of doc to standard error.
func (f *kvFlags) doneWithUndo(cmd *cobra.Command, doc map[string]any, text string) error {
	err := f.done(cmd, doc, text)
	if command, ok := doc["undo"]; ok && !f.json {
		fmt.Fprintln(cmd.ErrOrStderr(), "undo:", command)
	}
	return err
}
