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

const partialHelp = "write the other keys if some are locked or were changed meanwhile"

func kvRollback(f *kvFlags) *cobra.Command {
	var o client.RollbackOptions
	var yes bool
	cmd := &cobra.Command{
		Use:   "rollback --prefix PREFIX --to POINT",
		Short: "Roll keys back to an earlier index or time",
		Long: "Return keys to an earlier state: restore deleted keys, revert changed keys and\n" +
			"delete newer keys. The command asks for confirmation on a terminal, and prints\n" +
			"an undo command. See docs/guides/undo.md.\n\n" +
			"It does not write locked, ephemeral or expired keys. If another client changes\n" +
			"a key meanwhile, the command keeps that change and exits with 1.\n\n" +
			"The undo of one index writes nothing if a key is locked or has changed. With\n" +
			"--partial, or if it needs several transactions, it writes the other keys.\n\n" +
			"The command waits up to an hour longer than --timeout.",
		Example: "  konsul kv rollback --prefix app/ --to 10m --dry-run\n  konsul kv rollback --prefix app/ --to 2026-03-01T09:30:00Z\n" +
			"  konsul kv rollback --prefix app/ --to 1041 --from 1042    # undo only the write 1042",
		Args: args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			switch {
			case o.All == (o.Prefix != ""):
				return usage(cmd, "either --prefix with a value or --all is required")
			case o.To.IsZero():
				return usage(cmd, "--to is required: an index, a time, or an age such as 10m; `konsul kv log` shows the newest changes")
			}
			return f.stream(cmd, "kv rollback", func(c *client.Client) error {
				if !o.DryRun && !yes && interactive(cmd) {
					plan, err := confirmRollback(cmd, c, o)
					if err != nil {
						return err
					}
					if !changesKeys(plan) {
						return f.reportRollback(cmd, o, plan)
					}
					o.Cluster = plan.Cluster
					o.From = client.Point{Index: plan.From}
					o.To = client.Point{Index: plan.To}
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
	cmd.Flags().Var(pointFlag{&o.To}, "to", "the state to roll back to, before the first unwanted change")
	cmd.Flags().Var(pointFlag{&o.From}, "from", "undo the writes up to this state, and keep later ones (default: the newest)")
	cmd.Flags().BoolVar(&o.Partial, "partial", false, partialHelp+", or have left the history")
	registerMessage(cmd, &o.Message)
	cmd.Flags().BoolVar(&o.DryRun, "dry-run", false, "count the keys, change nothing; kv diff shows their names and values")
	cmd.Flags().BoolVar(&yes, "yes", false, "skip the confirmation prompt")
	return cmd
}

// confirmRollback shows a dry run, asks, and returns the dry run.
func confirmRollback(cmd *cobra.Command, c *client.Client, o client.RollbackOptions) (client.RollbackResult, error) {
	o.DryRun = true
	plan, err := rollback(cmd, c, o)
	if err != nil || !changesKeys(plan) {
		return plan, err
	}
	fmt.Fprintln(cmd.ErrOrStderr(), describeRollback(o, plan))
	return plan, Confirm(cmd, cmd.ErrOrStderr())
}

// rollback calls the node. Its errors say how to continue, even after an interrupt.
func rollback(cmd *cobra.Command, c *client.Client, o client.RollbackOptions) (client.RollbackResult, error) {
	defer interruptible(cmd)()
	line := newProgressLine(cmd.ErrOrStderr())
	line.show("comparing with the state at %s ...", o.To)
	defer line.clear()
	result, err := c.Changes().Rollback(cmd.Context(), o)
	switch failed, ok := errors.AsType[*client.Error](err); {
	case ok && client.IsCompacted(err) && !mayHaveWritten(err):
		return result, &ExitError{Code: exitFailed, Err: &explained{text: describeCompacted(o, result, failed), cause: err}}
	case !o.DryRun && result.From > 0 && mayHaveWritten(err):
		return result, unfinished("kv rollback", err, fmt.Sprintf("--to %d --from %d", result.To, result.From))
	}
	return result, err
}

// describeCompacted explains a rollback that needs changes which the node has lost.
func describeCompacted(o client.RollbackOptions, r client.RollbackResult, failed *client.Error) string {
	text := fmt.Sprintf("kv rollback: the history of %s lacks changes after --to %s, and the oldest index that works is %s; "+
		"another node may have more", failed.Address, o.To, indexAndTime(failed.OldestIndex, failed.OldestTime))
	switch {
	case r.From != r.To+1:
		text += "; if `konsul kv log` shows an older change N, undo it with `--to N-1 --from N`, or use a prefix without busy keys"
	case !o.Partial:
		text += fmt.Sprintf("; if `konsul kv log` still shows some keys of index %d, --partial undoes these", r.From)
	}
	return text
}

// mayHaveWritten reports whether a rollback or an apply was interrupted, and not refused.
func mayHaveWritten(err error) bool {
	failed, ok := errors.AsType[*client.Error](err)
	return ok && (failed.Written > 0 || failed.Status == 0 || failed.Status >= http.StatusTooManyRequests)
}

// unfinished returns the error of an interrupted rollback or apply. It has no undo command, because
// only the node can find the indexes of the writes. flags fix the states that were compared.
func unfinished(what string, err error, flags string) error {
	text := fmt.Sprintf("%s: %s; some keys may be written: repeat the command with `%s` to finish it, "+
		"and add --dry-run to only print the undo command", what, Reason(err), flags)
	return &ExitError{Code: exitFailed, Err: &explained{text: text, cause: err}}
}

func changesKeys(r client.RollbackResult) bool { return r.Restored+r.Reverted+r.Deleted > 0 }

func (f *kvFlags) reportRollback(cmd *cobra.Command, o client.RollbackOptions, r client.RollbackResult) error {
	doc := map[string]any{"from": r.From, "to": r.To, "restored": r.Restored, "reverted": r.Reverted, "deleted": r.Deleted,
		"unchanged": r.Unchanged, "skipped": r.Skipped, "conflicts": r.Conflicts, "withheld": r.Withheld,
		"skipped_keys": keyObjects(r.SkippedKeys), "conflict_keys": keyObjects(r.ConflictKeys)}
	if !changesKeys(r) && r.Unchanged+r.Skipped+r.Conflicts == 0 {
		hintPattern(cmd, o.Prefix)
	}
	addUndo(cmd, doc, o.Prefix, r.FirstIndex, r.LastIndex)
	err := f.doneWithUndo(cmd, doc, describeRollback(o, r))
	onlySkipped := r.From == r.To+1 && r.Skipped > 0 && r.Conflicts == 0 && !changesKeys(r)
	switch {
	case err != nil, o.DryRun:
		return err
	case r.Withheld > 0, onlySkipped:
		return errors.New("the change is not undone; `konsul kv history KEY` shows what has happened to the listed keys")
	case r.Conflicts == 0:
		return nil
	}
	kept := plural(r.Conflicts, "key is", "keys are")
	return fmt.Errorf("%s not rolled back, because other clients wrote meanwhile: %s; "+
		"`--to %d` without --from also undoes all later writes", kept, someKeys(r.ConflictKeys, r.Conflicts), r.To)
}

func describeRollback(o client.RollbackOptions, r client.RollbackResult) string {
	format := "rolled back to index %d: %s restored, %d reverted, %d deleted, %d unchanged"
	if o.DryRun {
		format = "a rollback to index %d would restore %s, revert %d, delete %d and leave %d unchanged"
	}
	text := fmt.Sprintf(format, r.To, plural(r.Restored, "key", "keys"), r.Reverted, r.Deleted, r.Unchanged)
	if !changesKeys(r) && r.FirstIndex == 0 && r.Skipped+r.Conflicts == 0 {
		// The usual cause is the index or the time of the unwanted change itself.
		text += "\nnothing to undo: --to must be before the unwanted change, such as its index in `konsul kv log` minus 1"
	}
	if r.Withheld > 0 {
		text = describeWithheld(r.Withheld)
	}
	text += undoWarning(r.FirstIndex, r.LastIndex, 2) // the first and the last
	if o.DryRun || r.Withheld > 0 {
		text += keysLine("keys that were changed later, and are kept", r.ConflictKeys, r.Conflicts)
	}
	return text + keysLine("keys that are locked, ephemeral or expired, and are skipped", r.SkippedKeys, r.Skipped)
}

// describeWithheld is the summary of an apply or an undo that writes nothing instead of a part.
func describeWithheld(n uint64) string {
	return "nothing is written, because some keys are locked or have changed; --partial writes the other " + plural(n, "key", "keys")
}

// undoWarning returns a further line if the indexes first to last may include writes of others. own
// is how many of them certainly belong to the command.
func undoWarning(first, last, own uint64) string {
	if first == 0 || last-first < own {
		return ""
	}
	return fmt.Sprintf("\nthe undo also reverts other writes to the prefix between the indexes %d and %d, if there are any", first, last)
}

// keysLine returns a further line about total keys, or "" if there are none.
func keysLine(what string, first []string, total uint64) string {
	if total == 0 {
		return ""
	}
	return fmt.Sprintf("\n%s: %s", what, someKeys(first, total))
}

// someKeys lists the first of total keys.
func someKeys(first []string, total uint64) string {
	var names []string
	for _, key := range first {
		names = append(names, readable([]byte(key)))
	}
	if total > uint64(len(first)) {
		names = append(names, fmt.Sprintf("... (%d in all)", total))
	}
	return strings.Join(names, ", ")
}

// undoCommand is wire.UndoCommand with the connection flags of cmd, so that the undo reaches the
// same cluster.
func undoCommand(cmd *cobra.Command, prefix string, first, last uint64) string {
	var flags []string
	cmd.InheritedFlags().VisitAll(func(f *pflag.Flag) {
		if f.Changed && f.Name != "json" {
			flags = append(flags, "--"+f.Name, f.Value.String())
		}
	})
	return wire.UndoCommand(prefix, first, last, flags...)
}

// addUndo adds the indexes of a command's writes to doc, and the rollback that undoes only these
// indexes. first is 0 if there was no write.
func addUndo(cmd *cobra.Command, doc map[string]any, prefix string, first, last uint64) {
	if first > 0 {
		doc["first_index"] = first
		doc["last_index"] = last
		doc["undo"] = undoCommand(cmd, prefix, first, last)
	}
}

// doneWithUndo is like done. Without --json it prints the field "undo" of doc to standard error.
func (f *kvFlags) doneWithUndo(cmd *cobra.Command, doc map[string]any, text string) error {
	err := f.done(cmd, doc, text)
	if command, ok := doc["undo"]; ok && !f.json {
		fmt.Fprintln(cmd.ErrOrStderr(), "undo:", command)
	}
	return err
}
