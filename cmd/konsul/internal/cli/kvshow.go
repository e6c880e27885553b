package cli

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/client/wire"
)

func kvShow(f *kvFlags) *cobra.Command {
	var read readFlags
	cmd := &cobra.Command{
		Use:   "show INDEX [KEY...]",
		Short: "Print the differences of one change",
		Long: "Print the time, the author and the message of a change from 'kv log', and the\n" +
			"differences of all its keys that the token may read, or of the named ones.\n" +
			"The index of any part of a large change selects all its parts. With --json,\n" +
			"each key is one line.",
		Example:           "  konsul kv show 281\n  konsul kv show 281 app/config --json",
		Args:              args(1, math.MaxInt),
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, args []string) error {
			index, err := changeIndex(cmd, args[0])
			if err != nil {
				return err
			}
			if slices.Contains(args, "") {
				return usage(cmd, "a key is empty")
			}
			return f.stream(cmd, "kv show "+number(index), func(c *client.Client) error {
				p := changePrinter{cmd: cmd, client: c, index: index, read: read, json: f.json}
				return p.run(args[1:])
			})
		},
	}
	registerStale(cmd, &read.stale)
	return cmd
}

// changePrinter is the state of kv show.
type changePrinter struct {
	cmd    *cobra.Command
	client *client.Client
	index  uint64
	read   readFlags
	json   bool
	// head is the first entry of the change's newest part.
	head client.LogEntry
	// parts has the ascending indexes of the change's entries.
	parts   []uint64
	printed int // keys
	// lost is set if the history lacks some keys of the change.
	lost bool
	// differs is set if an undo would revert a printed key, and expires if one has a TTL.
	differs, expires bool
}

// run prints the differences of some keys, or of all if there are none.
func (p *changePrinter) run(keys []string) error {
	var named []client.LogEntry
	for _, key := range keys {
		log, err := p.find(key)
		if err != nil {
			return err
		}
		named = append(named, log.Changes[0])
	}
	err := p.printHeader()
	switch {
	case err != nil:
	case len(named) > 0:
		err = p.printEntries(named)
	default:
		err = p.printAll()
	}
	if err == nil && !p.json {
		p.printNotes(keys)
	}
	return err
}

// log reads a page of the log, up to an index; 0 = the newest.
func (p *changePrinter) log(o client.LogOptions, at uint64) (client.Log, error) {
	read := p.read
	read.at = client.Point{Index: at}
	return p.client.Changes().Log(p.cmd.Context(), o, read.options()...)
}

// logOfPart reads a page of the entries with one index.
func (p *changePrinter) logOfPart(index uint64, o client.LogOptions) (client.Log, error) {
	o.Since = client.Point{Index: index - 1}
	return p.log(o, index)
}

// search returns a page with at most one entry of the change, and with its parts. It reads the
// index itself first, which fails quickly if the history does not have it.
func (p *changePrinter) search(key string) (client.Log, error) {
	log, err := p.logOfPart(p.index, client.LogOptions{Key: key, Limit: 1})
	log.Parts = []uint64{p.index}
	if err != nil || (len(log.Changes) > 0 && log.Changes[0].Change == 0) {
		return log, err
	}
	// Even if the index has no such key, another part may.
	whole, err := p.log(client.LogOptions{Change: p.index, Key: key, Limit: 1}, 0)
	failed, _ := errors.AsType[*client.Error](err)
	if failed != nil && failed.Status == http.StatusBadRequest && len(log.Changes) == 0 {
		return log, nil // the node is not upgraded yet, so there are no parts
	}
	return whole, err
}

// find is search for an entry that must exist: that of a key, or any if key is empty.
func (p *changePrinter) find(key string) (client.Log, error) {
	log, err := p.search(key)
	if err != nil && !errors.Is(err, client.ErrCompacted) {
		return log, err
	}
	if len(log.Changes) > 0 && !log.Changes[0].BeforeHistory {
		return log, nil
	}
	subject := "any key that you may read"
	if key != "" {
		subject = readable([]byte(key))
	}
	exit, code, reason := exitNotFound, "not_found", "this index has not changed "+subject
	if event, ok := p.findEvent(); ok {
		reason = event.DescribeIndex()
	} else if err != nil || log.Incomplete {
		exit = exitFailed
		code = "compacted"
		reason = "this node's history no longer has a change of " + subject + " at this index"
	}
	text := fmt.Sprintf("kv show %d: %s; `konsul kv log` lists the changes", p.index, reason)
	return client.Log{}, &ExitError{
		Code: exit,
		Err:  &explained{text: text, cause: &client.Error{Code: code, Op: -1}},
	}
}

// findEvent returns the event at the index. It reads the newest state, because the history may no
// longer have that of the event.
func (p *changePrinter) findEvent() (client.LogEvent, bool) {
	o := client.LogOptions{Since: client.Point{Index: p.index - 1}, After: number(p.index + 1), Limit: 1}
	log, err := p.log(o, 0)
	if err != nil || len(log.Events) == 0 {
		return client.LogEvent{}, false
	}
	return log.Events[0], true
}

func (p *changePrinter) printHeader() error {
	log, err := p.find("")
	if err != nil {
		return err
	}
	p.head, p.parts = log.Changes[0], log.Parts
	if log.Incomplete && !slices.Contains(p.parts, p.head.Name()) { // the history begins among the parts
		p.lost = true
	} else {
		p.index = p.head.Name()
	}
	if !p.json {
		_, err = io.WriteString(p.cmd.OutOrStdout(), changeHeader(p.head))
	}
	return err
}

// printAll reads diffs, which have many keys in each response. But they are empty if the change has
// written the same values again. The log then has the keys.
func (p *changePrinter) printAll() error {
	collectRarely()
	for _, printPart := range []func(uint64) error{p.printDiff, p.printLog} {
		for _, index := range p.parts {
			if err := printPart(index); err != nil {
				return err
			}
		}
		if p.printed > 0 {
			break
		}
	}
	return nil
}

// printDiff prints the differences of one part. If it has lost keys, the log has the others.
func (p *changePrinter) printDiff(index uint64) error {
	var options []client.ReadOption
	if p.read.stale {
		options = append(options, client.Stale())
	}
	o := client.DiffOptions{From: client.Point{Index: index - 1}, To: client.Point{Index: index}, Values: true}
	printPage := func(page client.DiffPage) error {
		p.differs = p.differs || len(page.Differences) > 0
		return p.print(index, page.Differences...)
	}
	before := p.printed
	err := p.client.Changes().Diff(p.cmd.Context(), o, printPage, options...)
	if p.printed > before || !errors.Is(err, client.ErrCompacted) {
		return err
	}
	p.lost = true
	return p.printLog(index)
}

// printLog prints the keys of one part, and reads the values of each separately.
func (p *changePrinter) printLog(index uint64) error {
	for after := ""; ; {
		log, err := p.logOfPart(index, client.LogOptions{After: after})
		if err == nil {
			err = p.printEntries(log.Changes)
		}
		if err != nil || log.Next == "" {
			return err
		}
		after = log.Next
	}
}

func (p *changePrinter) printEntries(entries []client.LogEntry) error {
	for _, e := range entries {
		d, err := readDifference(p.cmd.Context(), p.client, e)
		if err == nil {
			err = p.print(e.Index, d)
		}
		if err != nil {
			return err
		}
		p.differs = p.differs || isRevertible(p.cmd.Context(), p.client, e.Index, d)
	}
	return nil
}

// shownKeyJSON is a line of kv show --json.
type shownKeyJSON struct {
	Index   uint64    `json:"index"`
	Time    time.Time `json:"time,omitzero"`
	Author  string    `json:"author,omitempty"`
	Message string    `json:"message,omitempty"`
	Undoes  uint64    `json:"undoes,omitempty"`
	// These three are as in client.LogEntry.
	Change      uint64 `json:"change,omitempty"`
	Unfinished  bool   `json:"unfinished,omitempty"`
	Independent bool   `json:"independent,omitempty"`
	// Incomplete is set if the history lacks other keys of the change.
	Incomplete bool   `json:"incomplete,omitempty"`
	Kind       string `json:"kind"`
	wire.EncodedKey
	Before *client.Entry `json:"before,omitempty"`
	After  *client.Entry `json:"after,omitempty"`
}

func (p *changePrinter) print(index uint64, differences ...client.Difference) (err error) {
	w := bufio.NewWriterSize(p.cmd.OutOrStdout(), outputBuffer)
	for _, d := range differences {
		if p.json {
			err = printJSON(w, shownKeyJSON{
				Index:       index,
				Change:      p.head.Change,
				Unfinished:  p.head.Unfinished,
				Time:        p.head.Time,
				Author:      p.head.Author,
				Message:     p.head.Message,
				Undoes:      p.head.Undoes,
				Incomplete:  p.lost,
				Kind:        d.Kind,
				EncodedKey:  wire.KeyOf([]byte(d.Key)),
				Before:      d.Before,
				After:       d.After,
				Independent: p.head.Independent,
			})
		} else {
			diff := entryDiff(d.Before, d.After)
			if diff == "" && d.Kind == wire.KeyUpdated {
				diff = "  the value is the same as before\n"
			}
			_, err = fmt.Fprintf(w, "%s %s\n%s", d.Kind, readable([]byte(d.Key)), diff)
		}
		if err != nil {
			return err
		}
		p.printed++
		p.expires = p.expires || (d.After != nil && d.After.ExpiresIn != 0)
	}
	return w.Flush()
}

func (p *changePrinter) printNotes(keys []string) {
	w := p.cmd.ErrOrStderr()
	command := undoCommand(p.cmd, p.index)
	if p.lost {
		fmt.Fprint(w, "\nthe history has lost the other keys of this change")
	}
	switch {
	case p.head.Unfinished && !p.lost:
		fmt.Fprintln(w, "\n"+unfinishedNote(p.cmd, p.index))
	case !p.differs && p.expires:
		fmt.Fprintln(w, "\nthe keys above are the same as before or expire later, so there is nothing to revert")
	case !p.differs:
		fmt.Fprintln(w, "\nthe keys above are the same as before, so there is nothing to revert")
	case p.head.Independent:
		fmt.Fprintf(w, "\nindependent writes share this index; to revert one, name its keys: %s KEY...\n", command)
	case p.lost:
		fmt.Fprintf(w, "\nto revert the keys above: %s --partial\n", command)
	case len(keys) > 0:
		fmt.Fprintf(w, "\nto revert only some keys: %s KEY...\n", command)
	default:
		fmt.Fprintf(w, "\nto revert this change: %s\n", command)
	}
}

// readDifference reads a key before and after a change.
func readDifference(ctx context.Context, c *client.Client, e client.LogEntry) (d client.Difference, err error) {
	d = client.Difference{Key: e.Key, Kind: e.Kind}
	if e.Kind != wire.KeyCreated {
		d.Before, err = entryAt(ctx, c, e.Key, e.Index-1)
	}
	if err == nil && e.Kind != wire.KeyDeleted {
		d.After, err = entryAt(ctx, c, e.Key, e.Index)
	}
	return d, err
}

// isRevertible reports whether the change at an index has altered a key in a way that an undo
// reverts. Only the server can compare two deadlines. If it fails to, they count as different.
func isRevertible(ctx context.Context, c *client.Client, index uint64, d client.Difference) bool {
	if !sameContent(d.Before, d.After) {
		return true
	}
	if d.After.ExpiresIn == 0 {
		return false
	}
	listed := true
	o := client.DiffOptions{Prefix: d.Key, From: client.Point{Index: index - 1}, To: client.Point{Index: index}}
	_ = c.Changes().Diff(ctx, o, func(page client.DiffPage) error {
		listed = len(page.Differences) > 0 && page.Differences[0].Key == d.Key
		return io.EOF // the key is the first of its prefix, so one page is enough
	}, client.Stale())
	return listed
}

// entryAt reads a key at an index. That needs no leader, because the past does not change.
func entryAt(ctx context.Context, c *client.Client, key string, index uint64) (*client.Entry, error) {
	entry, err := c.Get(ctx, key, client.At(index), client.Stale())
	return &entry, err
}
