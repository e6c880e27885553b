package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/client/wire"
)

// maxCountedWrites bounds the writes whose values countLaterChanges reads.
const maxCountedWrites = 100

// conflictHints returns further lines with the ways to continue after an undo with conflicts.
func conflictHints(cmd *cobra.Command, c *client.Client, o client.UndoOptions, r client.RollbackResult) (text string) {
	if canMerge(cmd.Context(), c, o) {
		text += fmt.Sprintf("\nto revert only the lines of this change, and keep the later edits: `%s`",
			mergeCommand(cmd, o))
	}
	if r.Unparsable > 0 {
		text += "\nto store a merged value that does not parse, repeat the command with --no-verify"
	}
	key := r.ConflictKeys[0].Key
	count, complete := countLaterChanges(cmd.Context(), c, key, o.Index)
	changes := plural(max(count, 1), "later change", "later changes")
	if !complete {
		changes = "at least " + changes
	}
	rollback := fmt.Sprintf("konsul kv rollback --key %s --to %d%s", wire.ShellQuote(key), r.To, connectionFlags(cmd))
	return text + fmt.Sprintf("\nto discard %s of %s: `%s`", changes, readable([]byte(key)), rollback)
}

// planMerge repeats an undo as the dry run of a merge with the newest values.
func planMerge(ctx context.Context, c *client.Client, o client.UndoOptions) (client.RollbackResult, error) {
	o.Merge = true
	o.MergeAt = 0
	o.DryRun = true
	return c.Changes().Undo(ctx, o)
}

// canMerge reports whether a merge with the newest values would get further than the undo o.
func canMerge(ctx context.Context, c *client.Client, o client.UndoOptions) bool {
	plan, err := planMerge(ctx, c, o)
	if err != nil {
		return false
	}
	if o.Merge { // only a write after the preview is worth another attempt
		return len(plan.Merges) > 0 && plan.Conflicts == 0
	}
	return len(plan.Merges) > 0 || plan.Unparsable > 0
}

// mergeCommand returns the command that repeats an undo as a merge with the newest values.
func mergeCommand(cmd *cobra.Command, o client.UndoOptions) string {
	command := fmt.Sprintf("konsul kv undo %d --merge", o.Index)
	if o.Partial {
		command += " --partial"
	}
	if o.NoVerify {
		command += " --no-verify"
	}
	if o.Message != "" {
		command += " -m " + wire.ShellQuote(o.Message)
	}
	command += connectionFlags(cmd)
	if slices.ContainsFunc(o.Keys, func(key string) bool { return strings.HasPrefix(key, "-") }) {
		command += " --"
	}
	for _, key := range o.Keys {
		command += " " + wire.ShellQuote(key)
	}
	return command
}

// countLaterChanges counts the changes of a key after the one with an index. Writing the same value
// again is no change. The count is incomplete after an error, a gap in the history or a bound.
func countLaterChanges(ctx context.Context, c *client.Client, key string, index uint64) (count uint64, complete bool) {
	o := client.LogOptions{Key: key, Since: client.Point{Index: index}, Limit: maxCountedWrites}
	log, err := c.Changes().Log(ctx, o)
	if err != nil {
		return 0, false
	}
	for _, e := range log.Changes {
		d, err := readDifference(ctx, c, e)
		if err != nil {
			return count, false
		}
		if isRevertible(ctx, c, e.Index, d) {
			count++
		}
	}
	return count, log.Next == "" && !log.Incomplete
}
