package cli

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/client/wire"
)

func kvDelete(f *kvFlags) *cobra.Command {
	var prefix, yes, guarded bool
	var cas uint64
	var message string
	cmd := &cobra.Command{
		Use:   "delete KEY",
		Short: "Remove a key, or all keys with a prefix",
		Long: "Delete a key. A missing key is not an error.\n\n" +
			"With --prefix, delete all keys that start with KEY in one write. On a terminal\n" +
			"the command asks for confirmation. It prints an undo command to standard\n" +
			"error, or as the field `undo` with --json. If the keys are too large for the\n" +
			"history, it warns before it deletes them, and prints no undo command.",
		Example: "  konsul kv delete app/config\n  konsul kv delete app/ --prefix\n" +
			"  konsul kv delete app/config --cas 1042     # only if it is unchanged since index 1042",
		Args:              args(1, 1),
		ValidArgsFunction: completeKeys(f),
		RunE: func(cmd *cobra.Command, args []string) error {
			var options []client.WriteOption
			if cmd.Flags().Changed("cas") {
				if prefix {
					return usage(cmd, "--cas and --prefix exclude each other")
				}
				options = append(options, client.CAS(cas))
			}
			what := "kv delete " + readable([]byte(args[0]))
			if prefix {
				return f.stream(cmd, what, func(c *client.Client) error {
					return deletePrefix(cmd, f, c, args[0], message, yes, guarded)
				})
			}
			return f.run(cmd, what, func(c *client.Client) error {
				if guarded {
					op := withCAS(cmd, client.OpDelete(args[0]), cas)
					result, err := commitOp(cmd, c, op, guarded, client.Message(message))
					if err != nil {
						return err
					}
					return printDeleted(cmd, f, args[0], result.Deleted > 0)
				}
				return deleteKey(cmd, f, c, args[0], append(options, client.Message(message)))
			})
		},
	}
	cmd.Flags().BoolVar(&prefix, "prefix", false, "remove every key that starts with KEY")
	cmd.Flags().BoolVar(&yes, "yes", false, "skip the confirmation prompt")
	cmd.Flags().Uint64Var(&cas, "cas", 0, "remove the key only if its modify_index is this")
	cmd.Flags().BoolVar(&guarded, "guard", false, guardHelp)
	registerMessage(cmd, &message)
	return cmd
}

func deleteKey(cmd *cobra.Command, f *kvFlags, c *client.Client, key string, options []client.WriteOption) error {
	deleted, err := c.Delete(cmd.Context(), key, options...)
	if err != nil {
		return err
	}
	return printDeleted(cmd, f, key, deleted)
}

func printDeleted(cmd *cobra.Command, f *kvFlags, key string, deleted bool) error {
	if !deleted {
		hintPattern(cmd, key)
	}
	if f.json {
		return printJSON(cmd.OutOrStdout(), struct {
			wire.EncodedKey
			Deleted bool `json:"deleted"`
		}{wire.KeyOf([]byte(key)), deleted})
	}
	text := "%s is deleted\n"
	if !deleted {
		text = "%s did not exist\n"
	}
	_, err := fmt.Fprintf(cmd.OutOrStdout(), text, readable([]byte(key)))
	return err
}

func deletePrefix(cmd *cobra.Command, f *kvFlags, c *client.Client, prefix, message string, yes, guarded bool) error {
	if prefix == "" {
		return usage(cmd, "an empty prefix would delete every key")
	}
	undoable, err := checkUndo(cmd, f, c, prefix)
	if err != nil {
		return err
	}
	if !yes && interactive(cmd) {
		if err := confirmDeletion(cmd, c, prefix); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), f.timeout)
	defer cancel()
	cmd.SetContext(ctx)
	var meta client.Meta
	result, err := commitDeletePrefix(cmd, c, prefix, guarded, message, &meta)
	if err != nil {
		return err
	}
	n := result.Deleted
	if n == 0 && !result.AtLeast {
		hintPattern(cmd, prefix)
	}
	doc := map[string]any{"deleted": n, "index": meta.Index}
	if undoable && (n > 0 || result.AtLeast) && meta.Index > 0 {
		doc["undo"] = undoCommand(cmd, meta.Index)
	}
	text := plural(n, "key is", "keys are") + " deleted"
	if result.AtLeast {
		doc["at_least"] = true
		text = fmt.Sprintf("all keys with the prefix are deleted: at least %d, "+
			"but the node could not count them all", n)
	} else if n > 0 && meta.Index > 1 && !f.json {
		text += firstKeyLines(ctx, c, prefix, n, client.At(meta.Index-1))
	}
	return f.doneWithUndo(cmd, doc, text)
}

// firstKeyLines returns further lines that name the first of total keys with a prefix, and their
// last changes. It returns "" if it cannot read them, because a deletion must not fail for that.
func firstKeyLines(
	ctx context.Context, c *client.Client, prefix string, total int, options ...client.ReadOption,
) string {
	const named = 20
	page, err := c.ListEntries(ctx, client.ListOptions{Prefix: prefix, PageSize: named}, options...)
	if err != nil {
		return ""
	}
	var first []client.Difference
	for _, e := range page.Entries {
		first = append(first, client.Difference{Key: e.Key, Index: e.ModifyIndex, Author: e.Author})
	}
	return keyLines(first, uint64(total), keyAndLastChange)
}

// checkUndo reports whether the deletion of a prefix could be undone, and warns if not.
func checkUndo(cmd *cobra.Command, f *kvFlags, c *client.Client, prefix string) (bool, error) {
	ctx, done := f.longStep(cmd, "checking whether the deletion could be undone")
	undoable, err := c.Changes().CanUndoDeletion(ctx, prefix)
	done()
	if err == nil && !undoable {
		warnNoUndo(cmd, "deletion", "too large for the history, or excluded from it")
	}
	return undoable, err
}

func warnNoUndo(cmd *cobra.Command, change, reason string) {
	fmt.Fprintf(cmd.ErrOrStderr(), "warning: this %s cannot be undone, because the keys are %s\n", change, reason)
}

func commitDeletePrefix(
	cmd *cobra.Command, c *client.Client, prefix string, guarded bool, message string, meta *client.Meta,
) (client.OpResult, error) {
	options := []client.WriteOption{client.Message(message), client.WithMeta(meta)}
	if guarded {
		return commitOp(cmd, c, client.OpDeletePrefix(prefix), guarded, options...)
	}
	n, err := c.DeletePrefix(cmd.Context(), prefix, options...)
	return client.OpResult{Deleted: n, AtLeast: meta.AtLeast}, err
}

// confirmDeletion shows the keys with a prefix, and asks for confirmation if there are any.
func confirmDeletion(cmd *cobra.Command, c *client.Client, prefix string) error {
	n, err := countKeys(cmd, c, prefix)
	if err != nil || n == 0 {
		return err
	}
	text := fmt.Sprintf("This deletes %s with %s",
		plural(n, "key that starts", "keys that start"), readable([]byte(prefix)))
	fmt.Fprintln(cmd.ErrOrStderr(), text+firstKeyLines(cmd.Context(), c, prefix, n))
	return Confirm(cmd, cmd.ErrOrStderr())
}

// countKeys lists the keys with a prefix, and returns their number.
func countKeys(cmd *cobra.Command, c *client.Client, prefix string) (int, error) {
	stop := showWait(cmd, "counting the keys")
	defer stop()
	n := 0
	for _, err := range c.Keys(cmd.Context(), client.ListOptions{Prefix: prefix, PageSize: countPage}) {
		if err != nil {
			return 0, err
		}
		n++
	}
	return n, nil
}
