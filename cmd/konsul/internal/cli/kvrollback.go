package cli

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/repository"
)

func kvRollback(f *kvFlags) *cobra.Command {
	var o client.RollbackOptions
	var yes bool
	cmd := &cobra.Command{
		Use:   "rollback --prefix PREFIX --to POINT",
		Short: "Make a prefix or a key as it was then, replacing all later changes",
		Long: "Return keys to an earlier state: restore deleted keys, revert changed keys and\n" +
			"delete newer keys, whoever has written them. To revert only one change, use\n" +
			"`konsul kv undo`. See\n" +
			repository.URL + "docs/history.md#roll-back-a-prefix.\n\n" +
			"The command lists the keys with the changes that it replaces, asks for\n" +
			"confirmation on a terminal, and prints an undo command.\n\n" +
			"It does not write locked, ephemeral or expired keys. If another client changes\n" +
			"a key meanwhile, the command keeps that change and exits with 1.\n\n" +
			"Many keys take long, so --timeout does not limit the command.",
		Example: "  konsul kv rollback --prefix app/ --to 10m --dry-run\n" +
			"  konsul kv rollback --prefix app/ --to 2026-03-01T09:30:00Z\n" +
			"  konsul kv rollback --key db/pool --to 1041    # not db/pool_max",
		Args: args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			switch {
			case o.All == (o.Prefix+o.Key != ""), o.Prefix != "" && o.Key != "":
				return usage(cmd, "exactly one of --prefix, --key and --all is required, and must not be empty")
			case o.To.IsZero():
				return usage(cmd, "--to is required: an index, a time, or an age such as 10m; "+
					"`konsul kv log` shows the newest changes")
			}
			return f.stream(cmd, "kv rollback", func(c *client.Client) error { return f.runRollback(cmd, c, o, yes) })
		},
	}
	cmd.Flags().StringVar(&o.Prefix, "prefix", "", "roll back the keys with this prefix")
	cmd.Flags().StringVar(&o.Key, "key", "", "exactly this key, instead of --prefix")
	cmd.Flags().BoolVar(&o.All, "all", false, "all keys, instead of --prefix")
	cmd.Flags().Var(pointFlag{&o.To}, "to", "the state to roll back to, before the first unwanted change")
	cmd.Flags().Var(pointFlag{&o.From}, "keep-after", keepAfterHelp)
	registerMessage(cmd, &o.Message)
	cmd.Flags().BoolVar(&o.DryRun, "dry-run", false, "list the keys, and change nothing; kv diff prints their values")
	cmd.Flags().BoolVar(&yes, "yes", false, "skip the confirmation prompt")
	return cmd
}

func (f *kvFlags) runRollback(cmd *cobra.Command, c *client.Client, o client.RollbackOptions, yes bool) error {
	return writeFlow[client.RollbackResult]{
		name: "kv rollback", dryRun: o.DryRun, yes: yes,
		send: func(dryRun bool) (client.RollbackResult, error) { return rollback(cmd, c, o, dryRun) },
		review: func(plan client.RollbackResult, _ bool) (string, error) {
			if !changesKeys(plan) {
				return "", nil
			}
			preview := o
			preview.DryRun = true
			o.Cluster, o.From, o.To = plan.Cluster, client.Point{Index: plan.From}, client.Point{Index: plan.To}
			return describeRollback(cmd, preview, plan), nil
		},
		resume: func(r client.RollbackResult) (string, bool) {
			return fmt.Sprintf("--to %d --keep-after %d", r.To, r.From), r.From > 0
		},
		report: func(r client.RollbackResult) error { return f.reportRollback(cmd, o, r) },
	}.run(cmd)
}

// rollback calls the node.
func rollback(
	cmd *cobra.Command, c *client.Client, o client.RollbackOptions, dryRun bool,
) (client.RollbackResult, error) {
	o.DryRun = dryRun
	line := newProgressLine(cmd.ErrOrStderr())
	line.show("comparing with the state at %s ...", o.To)
	defer line.clear()
	result, err := c.Changes().Rollback(cmd.Context(), o)
	if failed, ok := errors.AsType[*client.Error](err); ok && client.IsCompacted(err) && !mayHaveWritten(err) {
		return result, &ExitError{Code: exitFailed, Err: &explained{text: describeCompacted(o, failed), cause: err}}
	}
	return result, err
}

// describeCompacted explains a rollback that needs changes which the node has lost.
func describeCompacted(o client.RollbackOptions, failed *client.Error) string {
	return fmt.Sprintf("kv rollback: the history of %s lacks changes after --to %s, "+
		"and the oldest index that works is %s; `konsul kv log` shows whether a drop of the history is the cause; "+
		"otherwise another node may have more, and a prefix without busy keys reaches further back; "+
		"`konsul kv undo` reverts the older changes that are still in the history",
		failed.Address, o.To, indexAndTime(failed.OldestIndex, failed.OldestTime))
}

func (f *kvFlags) reportRollback(cmd *cobra.Command, o client.RollbackOptions, r client.RollbackResult) error {
	if !changesKeys(r) && r.Unchanged+r.Skipped+r.Conflicts == 0 {
		hintPattern(cmd, o.Prefix+o.Key)
	}
	err := f.doneWithUndo(cmd, rollbackJSON(cmd, r), describeRollback(cmd, o, r))
	switch {
	case err != nil, o.DryRun:
		return err
	case r.Conflicts > 0:
		return fmt.Errorf("%s not rolled back, because other clients wrote meanwhile; "+
			"a new rollback with `--to %d` alone replaces their writes too",
			plural(r.Conflicts, "key is", "keys are"), r.To)
	case r.Skipped > 0 && o.Key != "":
		return errors.New("the key is not rolled back; write its old value with `konsul kv put`")
	}
	return nil
}

func describeRollback(cmd *cobra.Command, o client.RollbackOptions, r client.RollbackResult) string {
	format := "rolled back to index %d: %s restored, %d reverted, %d deleted, %d unchanged"
	if o.DryRun {
		format = "a rollback to index %d would restore %s, revert %d, delete %d and leave %d unchanged"
	}
	text := fmt.Sprintf(format, r.To, plural(r.Restored, "key", "keys"), r.Reverted, r.Deleted, r.Unchanged)
	text += keyLines(r.Keys, r.Restored+r.Reverted+r.Deleted, func(d client.Difference) []string {
		return append(verbAndKey(d), "replaces "+describeLastChange(d))
	})
	// Users often copy the index or the time of the unwanted change itself into --to.
	switch {
	case !changesKeys(r) && r.Skipped+r.Conflicts+r.Unchanged == 0 && o.Key != "":
		text += "\nnothing to undo: the key exists in neither state"
	case !changesKeys(r) && r.Skipped+r.Conflicts == 0:
		text += "\nnothing to undo: --to must be before the unwanted change; `konsul kv undo INDEX` reverts one change"
	case o.To.Index > 0 && o.From.IsZero() && o.Key == "":
		text += fmt.Sprintf("\nindex %d itself stays; "+
			"if it is the unwanted change, `konsul kv show %d%s` says how to undo it", r.To, r.To, connectionFlags(cmd))
	}
	return text + rollbackNotes(r, o.DryRun)
}
