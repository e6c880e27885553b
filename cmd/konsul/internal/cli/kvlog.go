package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/client/wire"
)

// logFlags are the flags of kv log.
type logFlags struct {
	*kvFlags
	options   client.LogOptions
	read      readFlags
	all, diff bool
	upTo      uint64 // the index of --at, which has become a cursor
}

func kvLog(kv *kvFlags) *cobra.Command {
	f := &logFlags{kvFlags: kv}
	cmd := &cobra.Command{
		Use:   "log [PREFIX]",
		Short: "List what has changed, when, by whom and why",
		Long: "List the newest changes, each with its index, time, author, message and first\n" +
			"keys. 'kv show INDEX' prints the differences, and 'kv undo INDEX' reverts them.\n" +
			"A large change, such as an import, is listed once, where it ends. Restores,\n" +
			"recoveries and drops of the history appear as events.\n\n" +
			"The author is the name of the writer's token. On a cluster without tokens it is\n" +
			"the writer's KONSUL_AUTHOR or user name, marked as unverified.\n\n" +
			"Like the console, the log hides noise: writes that change nothing, and those of\n" +
			"an author who keeps changing a key or a folder. A note at the end names these\n" +
			"authors and folders. With PREFIX or --author, the log begins with the newest\n" +
			"change that matches, even if it is noise. With --all or --key it hides nothing.\n\n" +
			"Busy keys lose their past first, so the command says up to which index changes\n" +
			"may be missing. For the time before the node's history begins, it shows at most\n" +
			"the last write of each key.",
		Example: "  konsul kv log\n  konsul kv log app/ --author alice --since 1h\n" +
			"  konsul kv log --key app/config --diff",
		Args:              args(0, 1),
		ValidArgsFunction: completeKeys(kv),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := f.complete(cmd, args); err != nil {
				return err
			}
			return f.stream(cmd, "kv log", func(c *client.Client) error { return f.printLog(cmd, c) })
		},
	}
	cmd.Flags().StringVar(&f.options.Author, "author", "", "print only the changes by this `name`")
	cmd.Flags().StringVar(&f.options.Key, "key", "", "print all changes of exactly this `key`")
	cmd.Flags().BoolVar(&f.all, "all", false, "also print the noise")
	cmd.Flags().IntVarP(&f.options.Limit, "limit", "n", 20, "print at most this many changes, up to 1000")
	cmd.Flags().Var(pointFlag{&f.options.Since}, "since", "print the changes after "+pointHelp)
	cmd.Flags().Var(pointFlag{&f.read.at}, "at", "print the changes up to "+pointHelp)
	cmd.Flags().StringVar(&f.options.After, "after", "", "continue after the page that has printed this `cursor`")
	cmd.Flags().BoolVarP(&f.diff, "diff", "p", false, "print how the values have changed")
	registerStale(cmd, &f.read.stale)
	return cmd
}

// complete checks the flags, and sets the remaining options.
func (f *logFlags) complete(cmd *cobra.Command, args []string) error {
	o := &f.options
	switch {
	case f.diff && f.json:
		return usage(cmd, "--diff and --json exclude each other; `konsul kv show INDEX --json` has the values")
	case o.Limit < 1:
		return usage(cmd, "--limit must be at least 1")
	case len(args) > 0 && o.Key != "":
		return usage(cmd, "PREFIX and --key exclude each other")
	case len(args) > 0:
		o.Prefix = args[0]
	}
	o.Group = true
	o.Condense = !f.all && o.Key == ""
	if index := f.read.at.Index; index > 0 { // unlike a state, a cursor may be before the history
		o.After = cmp.Or(o.After, number(index+1))
		f.read.at, f.upTo = client.Point{}, index
	}
	return notEmpty(cmd, "key", "author", "after")
}

// logJSON is a page of changes with the index of the state that was read.
type logJSON struct {
	client.Log
	Index uint64 `json:"index"`
	// Next is the value of --at for the next page. It replaces the cursor in Log.
	Next uint64 `json:"next,omitempty"`
	// After is that cursor, for --after. Unlike Next, it skips the older parts of a listed change.
	After string `json:"after,omitempty"`
}

// nextAt returns the value of --at that continues a grouped log; 0 on its last page.
func nextAt(log client.Log) uint64 {
	position, _, _ := strings.Cut(log.Next, "~")
	index, _ := strconv.ParseUint(position, 10, 64) // 0 if it is empty
	return max(index, 1) - 1
}

// firstPage skips empty pages for up to --timeout. A node ends a long search with such a page.
func (f *logFlags) firstPage(ctx context.Context, c *client.Client) (client.Log, error) {
	deadline := time.Now().Add(f.timeout)
	o := f.options
	for {
		log, err := c.Changes().Log(ctx, o, f.read.options()...)
		if err != nil || len(log.Changes) > 0 || len(log.Events) > 0 || log.Next == "" || time.Now().After(deadline) {
			return log, err
		}
		o.After = log.Next
	}
}

func (f *logFlags) printLog(cmd *cobra.Command, c *client.Client) error {
	log, err := f.firstPage(cmd.Context(), c)
	if err == nil && f.upTo > f.read.meta.Index { // the node accepts such a cursor, but not such a point
		log, err = c.Changes().Log(cmd.Context(), f.options, client.AsOf(client.Point{Index: f.upTo}))
	}
	f.read.report(cmd)
	if err != nil {
		return err
	}
	if len(log.Changes) == 0 {
		hintPattern(cmd, f.options.Prefix+f.options.Key)
		hintExactMatch(cmd, "author")
	}
	if f.json {
		return printJSON(cmd.OutOrStdout(), logJSON{log, f.read.meta.Index, nextAt(log), log.Next})
	}
	headers := logHeaders{events: log.Events}
	for i, e := range log.Changes {
		text, err := f.entryText(cmd.Context(), c, e, log.OldestIndex)
		if err != nil {
			return err
		}
		if i == 0 || e.Name() != log.Changes[i-1].Name() {
			text = headers.begin(e) + text
		}
		if _, err := io.WriteString(cmd.OutOrStdout(), text); err != nil {
			return err
		}
	}
	if _, err := io.WriteString(cmd.OutOrStdout(), headers.eventsFrom(0)); err != nil {
		return err
	}
	f.printNotes(cmd, log)
	return nil
}

// changeHeader returns the lines that begin a change. The message has its own line, so that it
// cannot pass for an author or for the mark of an undo.
func changeHeader(e client.LogEntry) string {
	header := "change " + number(e.Name()) + "  " + timeCell(e.Time)
	if e.Author != "" {
		header += "  by " + prose(e.Author)
	}
	if e.Undoes != 0 {
		header += "  undo of " + number(e.Undoes)
	}
	if e.Index != e.Name() { // the state at the name lacks the later parts
		header += "  (up to index " + number(e.Index) + ")"
	}
	if e.Unfinished {
		header += "  (unfinished)"
	}
	if e.Independent {
		header += "  (independent writes)"
	}
	if e.BeforeHistory {
		header += "  (before the history)"
	}
	if e.Message != "" {
		header += "\n    " + prose(e.Message)
	}
	return header + "\n"
}

// unfinishedNote says what the user can do about an unfinished change.
func unfinishedNote(cmd *cobra.Command, change uint64) string {
	return fmt.Sprintf("change %d is still being written, or was interrupted: "+
		"repeat its command to complete it, or revert it with `%s`", change, undoCommand(cmd, change))
}

// entryText returns the lines for one key of a change. oldest is Log.OldestIndex.
func (f *logFlags) entryText(ctx context.Context, c *client.Client, e client.LogEntry, oldest uint64) (string, error) {
	text := e.Kind + " " + readable([]byte(e.Key)) + "\n"
	if f.diff {
		diff, err := logDiff(ctx, c, e, oldest)
		if errors.Is(err, client.ErrCompacted) {
			diff = "  the history no longer has the values to compare\n"
		} else if err != nil {
			return "", err
		}
		text += diff
	}
	if e.Uncounted {
		text += "and at least " + plural(e.Omitted, "more key", "more keys") + "\n"
	} else if e.Omitted > 0 {
		text += "and " + plural(e.Omitted, "more key", "more keys") + "\n"
	}
	return text, nil
}

func logDiff(ctx context.Context, c *client.Client, e client.LogEntry, oldest uint64) (string, error) {
	if e.BeforeHistory {
		return diffBeforeHistory(ctx, c, e, oldest)
	}
	d, err := readDifference(ctx, c, e)
	if err != nil {
		return "", err
	}
	return entryDiff(d.Before, d.After), nil
}

// diffBeforeHistory is logDiff for a write whose previous value is gone. It works only for a key
// that was still unchanged at the index oldest.
func diffBeforeHistory(ctx context.Context, c *client.Client, e client.LogEntry, oldest uint64) (string, error) {
	after, err := entryAt(ctx, c, e.Key, oldest)
	switch {
	case err != nil && !client.IsNotFound(err):
		return "", err
	case after.ModifyIndex != e.Index:
		return "", client.ErrCompacted
	case e.Kind == wire.KeyUpdated:
		return "  the history no longer has the previous value\n" + entryDiff(nil, after), nil
	}
	return entryDiff(nil, after), nil
}

// printNotes says which changes of a page are unfinished, and which ones it lacks.
func (f *logFlags) printNotes(cmd *cobra.Command, log client.Log) {
	w := cmd.ErrOrStderr()
	var notes []string
	for _, e := range log.Changes {
		if e.Unfinished {
			notes = append(notes, unfinishedNote(cmd, e.Name()))
		}
	}
	notes = slices.Compact(notes)
	if len(log.Noise) > 0 {
		sources := wire.DescribeNoise(log.Noise, func(name string) string { return readable([]byte(name)) })
		notes = append(notes, "repeated writes "+sources+" are hidden: --all shows them")
	}
	if log.Incomplete {
		start := indexAndTime(log.OldestIndex, log.OldestTime)
		notes = append(notes,
			"the history is complete after index "+start+"; up to there "+wire.DescribeGap(log.OldestIndex, log.Events))
	}
	// --at would list the older parts of a large change again, and --after would override it.
	if at := nextAt(log); log.Next != "" && (log.Next != number(at+1) || cmd.Flags().Changed("after")) {
		notes = append(notes, "for older changes, continue with --after "+wire.ShellQuote(log.Next))
	} else if at > 0 {
		notes = append(notes, "for older changes, continue with --at "+number(at))
	}
	if len(log.Changes) == 0 && len(log.Events) == 0 {
		if len(log.Noise) == 0 {
			fmt.Fprintln(w, "no changes found")
		}
	} else if len(notes) > 0 {
		fmt.Fprintln(w)
	}
	for _, note := range notes {
		fmt.Fprintln(w, note)
	}
}
