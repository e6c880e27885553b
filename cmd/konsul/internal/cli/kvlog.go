package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/client/wire"
)

func kvLog(f *kvFlags) *cobra.Command {
	var o client.LogOptions
	var read readFlags
	var diff bool
	cmd := &cobra.Command{
		Use:   "log [PREFIX]",
		Short: "List the newest changes of keys",
		Long: "List the changes of keys with their times and authors, the newest first.\n" +
			"Changes that were made with --message show it.\n\n" +
			"Busy keys lose their past first, so the command says up to which index changes\n" +
			"may be missing. For the time before the node's history begins, it shows at most\n" +
			"the last write of each key.",
		Example:           "  konsul kv log\n  konsul kv log app/ --since 1h --diff\n  konsul kv log app/ --limit 1000 --json",
		Args:              args(0, 1),
		ValidArgsFunction: completeKeys(f),
		RunE: func(cmd *cobra.Command, args []string) error {
			if diff && f.json {
				return usage(cmd, "--diff and --json exclude each other")
			}
			if o.Limit < 1 {
				return usage(cmd, "--limit must be at least 1")
			}
			if len(args) == 1 {
				o.Prefix = args[0]
			}
			what := strings.TrimSpace("kv log " + readable([]byte(o.Prefix)))
			return f.stream(cmd, what, func(c *client.Client) error {
				log, err := c.Changes().Log(cmd.Context(), o, read.options()...)
				read.report(cmd)
				if err == nil && len(log.Changes) == 0 {
					hintPattern(cmd, o.Prefix)
				}
				switch {
				case err != nil:
					return err
				case f.json:
					return printJSON(cmd.OutOrStdout(), logJSON{log, read.meta.Index})
				case diff:
					err = printLogDiffs(cmd, c, log)
				default:
					err = printLog(cmd.OutOrStdout(), log)
				}
				if err == nil {
					printLogNotes(cmd.ErrOrStderr(), log)
				}
				return err
			})
		},
	}
	cmd.Flags().IntVar(&o.Limit, "limit", 20, "print at most this many changes, up to 1000")
	cmd.Flags().Var(pointFlag{&o.Since}, "since", "print the changes after "+pointHelp)
	cmd.Flags().Var(pointFlag{&read.at}, "at", "print the changes up to "+pointHelp)
	cmd.Flags().StringVar(&o.After, "after", "", "continue with older changes, from the `position` that the previous page has printed")
	cmd.Flags().BoolVar(&diff, "diff", false, "print how each change has altered the value")
	registerStale(cmd, &read.stale)
	return cmd
}

// logJSON is a page of changes with the index of the state that was read.
type logJSON struct {
	client.Log
	Index uint64 `json:"index"`
}

func printLog(w io.Writer, log client.Log) error {
	if len(log.Changes) == 0 {
		return nil
	}
	rows := [][]string{{"INDEX", "TIME", "AUTHOR", "CHANGE", "KEY", "MESSAGE"}}
	for _, e := range log.Changes {
		rows = append(rows, append(logRow(e), readable([]byte(e.Message))))
	}
	return table(w, trimMessages(rows))
}

func logRow(e client.LogEntry) []string {
	author := dash(readable([]byte(e.Author)))
	return []string{number(e.Index), timeCell(e.Time), author, e.Kind, readable([]byte(e.Key))}
}

func printLogDiffs(cmd *cobra.Command, c *client.Client, log client.Log) error {
	for _, e := range log.Changes {
		diff, err := logDiff(cmd.Context(), c, e, log.OldestIndex)
		if errors.Is(err, client.ErrCompacted) {
			diff = "  the history no longer has the values to compare\n"
		} else if err != nil {
			return err
		}
		title := strings.Join(logRow(e), "  ")
		if e.Message != "" {
			title += "  " + readable([]byte(e.Message))
		}
		if _, err := fmt.Fprintf(cmd.OutOrStdout(), "%s\n%s", title, diff); err != nil {
			return err
		}
	}
	return nil
}

// logDiff reads a key before and after a change, and returns the difference. oldest is
// Log.OldestIndex.
func logDiff(ctx context.Context, c *client.Client, e client.LogEntry, oldest uint64) (diff string, err error) {
	if e.BeforeHistory {
		return diffBeforeHistory(ctx, c, e, oldest)
	}
	var before, after *client.Entry
	if e.Kind != wire.KeyCreated {
		before, err = entryAt(ctx, c, e.Key, e.Index-1)
		if err != nil {
			return "", err
		}
	}
	if e.Kind != wire.KeyDeleted {
		after, err = entryAt(ctx, c, e.Key, e.Index)
		if err != nil {
			return "", err
		}
	}
	return entryDiff(before, after), nil
}

// diffBeforeHistory is logDiff for a write whose previous value is gone. It works only for a new
// key that was still unchanged at the index oldest.
func diffBeforeHistory(ctx context.Context, c *client.Client, e client.LogEntry, oldest uint64) (string, error) {
	if e.Kind != wire.KeyCreated {
		return "", client.ErrCompacted
	}
	after, err := entryAt(ctx, c, e.Key, oldest)
	if err != nil && !client.IsNotFound(err) {
		return "", err
	}
	if after.ModifyIndex != e.Index {
		return "", client.ErrCompacted
	}
	return entryDiff(nil, after), nil
}

// entryAt reads a key at an index. That needs no leader, because the past does not change.
func entryAt(ctx context.Context, c *client.Client, key string, index uint64) (*client.Entry, error) {
	entry, err := c.Get(ctx, key, client.At(index), client.Stale())
	return &entry, err
}

// printLogNotes says which changes a page lacks.
func printLogNotes(w io.Writer, log client.Log) {
	if len(log.Changes) == 0 {
		fmt.Fprintln(w, "no changes found")
	}
	if log.Incomplete {
		start := indexAndTime(log.OldestIndex, log.OldestTime)
		fmt.Fprintf(w, "the history is complete after index %s; up to there it may lack changes, such as those of busy keys\n", start)
	}
	if log.Next == "" || len(log.Changes) == 0 {
		return
	}
	fmt.Fprintf(w, "there are more changes: continue with --after %s\n", readable([]byte(log.Next)))
	if last := number(log.Changes[len(log.Changes)-1].Index); last != log.Next {
		fmt.Fprintf(w, "index %s has changed more keys: skip them with --after %s\n", last, last)
	}
}
