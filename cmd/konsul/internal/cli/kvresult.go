package cli

import (
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/spf13/cobra"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/client/wire"
)

// This file has what the commands of a writeFlow have in common: their previews and results.

const keepAfterHelp = "keep the writes after this point, as when you repeat an interrupted command"

// skippedHeading is for the commands that write stored records again.
const skippedHeading = "keys that are locked, ephemeral or expired, and are skipped"

// mayHaveWritten reports whether a command was interrupted, and not refused.
func mayHaveWritten(err error) bool {
	failed, ok := errors.AsType[*client.Error](err)
	return ok && !client.IsNotApplied(err) &&
		(failed.Written > 0 || failed.Status == 0 || failed.Status >= http.StatusInternalServerError)
}

// unfinished returns the error of an interrupted command. flags, if any, fix the states that were
// compared.
func unfinished(cmd *cobra.Command, what string, err error, flags string) error {
	if flags != "" {
		flags = " with `" + flags + "`"
	}
	undo := "add --dry-run to only print the undo command"
	if failed, ok := errors.AsType[*client.Error](err); ok && failed.Index > 0 {
		undo = "`" + undoCommand(cmd, failed.Index) + "` takes them back"
	}
	text := fmt.Sprintf("%s: %s; some keys may be written: repeat the command%s to finish it, and %s",
		what, Reason(err), flags, undo)
	return explainAs(err, text)
}

func changesKeys(r client.RollbackResult) bool { return r.Restored+r.Reverted+r.Deleted > 0 }

// rollbackJSON is the result of an undo or a rollback for --json.
func rollbackJSON(cmd *cobra.Command, r client.RollbackResult) map[string]any {
	doc := map[string]any{
		"from": r.From, "to": r.To, "restored": r.Restored, "reverted": r.Reverted, "deleted": r.Deleted,
		"unchanged": r.Unchanged, "skipped": r.Skipped, "conflicts": r.Conflicts, "withheld": r.Withheld,
		"keys": r.Keys, "skipped_keys": keyObjects(r.SkippedKeys), "conflict_keys": r.ConflictKeys,
		"incomplete": r.Incomplete, "unfinished": r.Unfinished, "repeated": r.Repeated,
	}
	if r.MergeAt > 0 {
		doc["merge_at"] = r.MergeAt
		doc["unparsable"] = r.Unparsable
	}
	if r.Merges != nil {
		doc["merges"] = r.Merges
	}
	addUndo(cmd, doc, r.Indexes, r.LastIndex)
	return doc
}

// rollbackNotes returns the lines that follow the written keys of an undo or a rollback.
func rollbackNotes(r client.RollbackResult, isPlan bool) string {
	text := conflictLines(r.ConflictKeys, r.Conflicts)
	text += keysLine(skippedHeading, r.SkippedKeys, r.Skipped)
	if isPlan && r.LastIndex > 0 && !r.Repeated {
		text += fmt.Sprintf("\nthis includes keys that you have already written back, at index %d", r.LastIndex)
	}
	return text
}

// rollbackVerbs says what an undo or a rollback does for each kind of difference.
var rollbackVerbs = map[string]string{wire.KeyCreated: "restore", wire.KeyUpdated: "revert", wire.KeyDeleted: "delete"}

// keyLines returns a further line for each of the named keys, and one that counts the rest of
// total. columns returns the cells of a line.
func keyLines(named []client.Difference, total uint64, columns func(client.Difference) []string) string {
	var rows [][]string
	for _, d := range named {
		rows = append(rows, columns(d))
	}
	var aligned, out strings.Builder
	_ = table(&aligned, rows) // a Builder never fails
	for line := range strings.Lines(aligned.String()) {
		out.WriteString("\n  " + strings.TrimSpace(line))
	}
	if shown := uint64(len(named)); shown < total {
		fmt.Fprintf(&out, "\n  ... and %d more", total-shown)
	}
	return out.String()
}

func verbAndKey(d client.Difference) []string {
	return []string{rollbackVerbs[d.Kind], readable([]byte(d.Key))}
}

func keyAndLastChange(d client.Difference) []string {
	cells := []string{readable([]byte(d.Key)), describeLastChange(d)}
	if d.NotMerged != "" {
		cells = append(cells, "not merged: "+readable([]byte(d.NotMerged)))
	}
	return cells
}

// describeLastChange returns the index, the author and the message of a key's last change.
func describeLastChange(d client.Difference) string {
	if d.Index == 0 {
		return "an unknown change"
	}
	text := "change " + number(d.Index)
	if d.Author != "" {
		text += " by " + prose(d.Author)
	}
	if d.Undoes > 0 {
		text += ", the undo of " + number(d.Undoes)
	}
	if d.Message != "" {
		text += ": " + prose(d.Message)
	}
	return text
}

// conflictLines returns further lines about total conflicts, or "" if there are none.
func conflictLines(first []client.Difference, total uint64) string {
	if total == 0 {
		return ""
	}
	return "\nkeys that were changed later, and are kept:" + keyLines(first, total, keyAndLastChange)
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

// connectionFlags returns the flags that a suggested command needs to reach the same cluster. Each
// has a space before it.
func connectionFlags(cmd *cobra.Command) (flags string) {
	for _, f := range ConnectionFlags(cmd) {
		flags += " --" + f.Name + " " + wire.ShellQuote(f.Value.String())
	}
	return flags
}

// undoCommand is wire.UndoCommand for the cluster of cmd.
func undoCommand(cmd *cobra.Command, index uint64) string {
	return wire.UndoCommand(index, connectionFlags(cmd))
}

// addUndo adds the indexes of a command's writes to doc, and the command that undoes them. Until a
// rolling upgrade is complete, each transaction is a change of its own, and no one command does.
func addUndo(cmd *cobra.Command, doc map[string]any, changes []uint64, last uint64) {
	if len(changes) > 0 {
		doc["first_index"] = changes[0]
		doc["last_index"] = last
		doc["indexes"] = changes
	}
	if len(changes) == 1 {
		doc["undo"] = undoCommand(cmd, changes[0])
	}
}

// doneWithUndo is like done. Without --json it prints the undo command to standard error.
func (f *kvFlags) doneWithUndo(cmd *cobra.Command, doc map[string]any, text string) error {
	err := f.done(cmd, doc, text)
	switch {
	case f.json:
	case doc["undo"] != nil:
		fmt.Fprintln(cmd.ErrOrStderr(), "undo:", doc["undo"])
	case doc["indexes"] != nil:
		fmt.Fprintln(cmd.ErrOrStderr(), "these are separate changes, as before the end of an upgrade; "+
			"`konsul kv undo` reverts each:", doc["indexes"])
	}
	return err
}

// exceptWithheld returns nil for the error that comes with a result, which says more.
func exceptWithheld(err error) error {
	if errors.Is(err, client.ErrWithheld) {
		return nil
	}
	return err
}
