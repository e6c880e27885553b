package cli

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/repository"
)

func kvUndo(f *kvFlags) *cobra.Command {
	var o client.UndoOptions
	var yes, showStored bool
	cmd := &cobra.Command{
		Use:   "undo INDEX [KEY...]",
		Short: "Revert one change, and keep all later ones",
		Long: "Revert the change with this index in `konsul kv log`, or only the named keys of\n" +
			"it. On a terminal the command shows the keys and asks for confirmation. It needs\n" +
			"write permission only for these keys. See\n" +
			repository.URL + "docs/history.md#undo-a-change.\n\n" +
			"If the log marks the change with 'independent writes', you must name keys. Such\n" +
			"writes share an index only because a program sent them at the same time.\n\n" +
			"An undo never discards a later value. If one of the keys has changed since or\n" +
			"is locked, the command names it, writes nothing and exits with 1. With\n" +
			"--partial it writes the other keys. So does a large undo that has already\n" +
			"begun. With --dry-run, a changed or locked key is named, but the command exits\n" +
			"with 0.\n\n" +
			"With --merge, a text that was edited again loses only the lines of this change,\n" +
			"as with git revert. The key is kept if the edits overlap, or if it has\n" +
			"JSON or YAML and the result does not parse. The preview shows the\n" +
			"lines only on a terminal or with --show-stored, because they may be secrets.\n\n" +
			"The result counts a key as restored if the change had deleted it, and as\n" +
			"reverted if the change had updated it. The undo is a new change, and the last\n" +
			"line has the command that would undo it in turn.\n\n" +
			"Many keys take long, so --timeout does not limit the command.",
		Example: "  konsul kv undo 281 -m 'the pool was too small'\n  konsul kv undo 281 db/pool    # only this key\n" +
			"  konsul kv undo 281 --dry-run\n  konsul kv undo 281 --merge    # the file was edited again",
		Args: args(1, math.MaxInt),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			o.Index, err = changeIndex(cmd, args[0])
			if err != nil {
				return err
			}
			if !o.Merge && (o.MergeAt != 0 || o.NoVerify || showStored) {
				return usage(cmd, "--merge-at, --no-verify and --show-stored need --merge")
			}
			o.Keys = args[1:]
			return f.stream(cmd, "kv undo", func(c *client.Client) error {
				return f.runUndo(cmd, c, o, yes, showStored)
			})
		},
	}
	cmd.Flags().BoolVar(&o.Partial, "partial", false,
		"write the other keys if some are locked, changed, hidden from the token, or not in the history")
	cmd.Flags().BoolVar(&o.Merge, "merge", false, "revert only the lines of the change in a text that was edited again")
	cmd.Flags().Uint64Var(&o.MergeAt, "merge-at", 0, "store exactly the merge of the dry run that printed this `index`")
	cmd.Flags().BoolVar(&o.NoVerify, "no-verify", false, "accept merged JSON or YAML that does not parse")
	cmd.Flags().BoolVar(&showStored, "show-stored", false,
		"print the preview of a merge even if the output is not a terminal")
	registerMessage(cmd, &o.Message)
	cmd.Flags().BoolVar(&o.DryRun, "dry-run", false, "list the keys, and change nothing; kv show prints their values")
	cmd.Flags().BoolVar(&yes, "yes", false, "skip the confirmation prompt")
	return cmd
}

func (f *kvFlags) runUndo(cmd *cobra.Command, c *client.Client, o client.UndoOptions, yes, showStored bool) error {
	return writeFlow[client.RollbackResult]{
		name: "kv undo", dryRun: o.DryRun, yes: yes,
		send: func(dryRun bool) (client.RollbackResult, error) { return undo(cmd, c, o, dryRun) },
		review: func(plan client.RollbackResult, _ bool) (string, error) {
			if writesNothing(plan) {
				return "", nil
			}
			if !showStored && !isTerminal(cmd.ErrOrStderr()) {
				hideValues(plan.Merges)
			}
			preview := o
			preview.DryRun = true
			o.Cluster, o.MergeAt = plan.Cluster, plan.MergeAt
			return describeUndo(preview, plan), nil
		},
		resume: func(client.RollbackResult) (string, bool) { return "", true },
		report: func(r client.RollbackResult) error {
			if !o.DryRun {
				r.Merges = nil // the result of a write has no preview
			} else if !showStored && !isTerminal(cmd.OutOrStdout()) {
				hideValues(r.Merges)
			}
			return f.reportUndo(cmd, c, o, r)
		},
	}.run(cmd)
}

// hideValues removes the entries from differences, for an output that may go to a log.
func hideValues(all []client.Difference) {
	for i := range all {
		all[i].Before, all[i].After = nil, nil
	}
}

// undo calls the node.
func undo(cmd *cobra.Command, c *client.Client, o client.UndoOptions, dryRun bool) (client.RollbackResult, error) {
	o.DryRun = dryRun
	line := newProgressLine(cmd.ErrOrStderr())
	line.show("working on change %d ...", o.Index)
	defer line.clear()
	result, err := c.Changes().Undo(cmd.Context(), o)
	if failed, ok := errors.AsType[*client.Error](err); ok && client.IsCompacted(err) && !mayHaveWritten(err) {
		text := fmt.Sprintf("kv undo: the history of %s lacks old values of change %d; "+
			"unless a restore or a drop has removed them, another node may have them", failed.Address, o.Index)
		if !o.Partial && len(o.Keys) == 0 {
			text += fmt.Sprintf("; if `konsul kv show %d` still has some of its keys, --partial undoes these", o.Index)
		}
		return result, &ExitError{Code: exitFailed, Err: &explained{text: text, cause: err}}
	}
	return result, err
}

// reportUndo prints the result. It returns an error if a key is not reverted. With --partial it
// does so only if no other key is reverted either.
func (f *kvFlags) reportUndo(
	cmd *cobra.Command, c *client.Client, o client.UndoOptions, r client.RollbackResult,
) error {
	if r.Conflicts > 0 && !o.Merge && writesNothing(r) {
		// The later edits may have reverted the change, as an earlier merge does.
		plan, err := planMerge(cmd.Context(), c, o)
		if err == nil && writesNothing(plan) && plan.Conflicts+plan.Skipped == 0 {
			r = plan
			r.Merges = nil
		}
	}
	description := describeUndo(o, r)
	if len(r.Merges) > 0 && !writesNothing(r) {
		description += fmt.Sprintf("\nto store exactly this merge, replace --dry-run with `--merge-at %d`", r.MergeAt)
	}
	err := f.doneWithUndo(cmd, rollbackJSON(cmd, r), description)
	switch {
	case err != nil, o.DryRun, r.Conflicts+r.Skipped == 0:
		return err
	case changesKeys(r) && o.Partial:
		return nil
	}
	text := "the change is not undone"
	if changesKeys(r) {
		text = "the change is only partly undone"
	}
	if r.Withheld > 0 {
		text += "\nto undo only the other keys, repeat the command with --partial"
	}
	if r.Conflicts > 0 {
		text += conflictHints(cmd, c, o, r)
	} else {
		text += "\n`konsul kv log --key KEY --diff` shows the old values of a skipped key"
	}
	// explain would join the lines of any other error with commas.
	return &ExitError{Code: exitFailed, Err: errors.New("kv undo: " + text)}
}

func writesNothing(r client.RollbackResult) bool { return !changesKeys(r) || r.Repeated }

func describeUndo(o client.UndoOptions, r client.RollbackResult) string {
	text := summarizeUndo(o, r)
	if !r.Repeated {
		text += keyLines(r.Keys, r.Restored+r.Reverted+r.Deleted+r.Withheld, func(d client.Difference) []string {
			if d.Merged {
				return []string{"merge", readable([]byte(d.Key)), "keeps the edits up to " + describeLastChange(d)}
			}
			if d.Index <= o.Index {
				return verbAndKey(d)
			}
			return append(verbAndKey(d), "also replaces "+describeLastChange(d))
		})
		text += mergeLines(r.Merges)
	}
	if r.Incomplete {
		text += "\nthe change has more keys, which stay as they are: " +
			"you may not read them, or the history has lost them"
	}
	return text + rollbackNotes(r, o.DryRun)
}

// mergeLines returns further lines with the preview of a merge, or "" if there is none.
func mergeLines(merges []client.Difference) string {
	var out strings.Builder
	for _, d := range merges {
		if d.After == nil {
			return "\nthe merged lines may be secrets, and are hidden; --show-stored prints them"
		}
		lines := strings.TrimSuffix(entryDiff(d.Before, d.After), "\n")
		fmt.Fprintf(&out, "\nmerge of %s:\n%s", readable([]byte(d.Key)), lines)
	}
	return out.String()
}

func summarizeUndo(o client.UndoOptions, r client.RollbackResult) string {
	restored := plural(r.Restored, "key", "keys")
	switch {
	case r.Withheld > 0:
		return "nothing is written, because the undo would be incomplete; with --partial it would:"
	case r.Repeated:
		return fmt.Sprintf("nothing more to undo: you have already written the keys back, at index %d", r.LastIndex)
	case !changesKeys(r) && r.Skipped+r.Conflicts > 0:
		return "nothing is written"
	case !changesKeys(r) && r.MergeAt > 0:
		return fmt.Sprintf("nothing to undo: the edits of change %d are already reverted", o.Index)
	case !changesKeys(r):
		return fmt.Sprintf("nothing to undo: the keys have the values from before change %d; "+
			"an undo ignores locks, and keeps a renewed or longer TTL", o.Index)
	case o.DryRun:
		change := "change " + number(o.Index)
		own := slices.IndexFunc(r.Keys, func(d client.Difference) bool { return d.Index == o.Index })
		if own >= 0 {
			change = describeLastChange(r.Keys[own])
		}
		return fmt.Sprintf("%s\nits undo would restore %s, revert %d and delete %d",
			change, restored, r.Reverted, r.Deleted)
	}
	outcome := fmt.Sprintf("change %d is undone", o.Index)
	if r.Incomplete || r.Skipped+r.Conflicts > 0 {
		outcome = fmt.Sprintf("change %d is partly undone", o.Index)
	} else if len(o.Keys) > 0 {
		outcome += " for the named keys"
	}
	return fmt.Sprintf("%s: %s restored, %d reverted, %d deleted", outcome, restored, r.Reverted, r.Deleted)
}

// changeIndex parses the argument that names a change.
func changeIndex(cmd *cobra.Command, arg string) (uint64, error) {
	index, err := strconv.ParseUint(arg, 10, 64)
	if err != nil || index < 2 {
		return 0, usage(cmd, "%q is not the index of a change: `konsul kv log` shows the indexes", arg)
	}
	return index, nil
}
