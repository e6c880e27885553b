package cli

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/client/wire"
)

func kvWatch(f *kvFlags) *cobra.Command {
	var from client.Point
	var key string
	cmd := &cobra.Command{
		Use:   "watch [PREFIX]",
		Short: "Print changes as they happen",
		Long: "Print each change of the keys that start with PREFIX, until you interrupt the\n" +
			"command. With --json, the changes of one transaction are one line with the\n" +
			"fields `index` and `events`.\n\n" +
			"After a lost connection, the watch resumes without missing or repeating a\n" +
			"change. It fails after a restore, and in a cluster that was set up anew. It\n" +
			"also fails if no node in --http-addr still has the missed changes, so list all\n" +
			"nodes there.",
		Example: "  konsul kv watch\n  konsul kv watch app/\n  konsul kv watch --key app/config\n" +
			"  konsul kv watch app/ --from 1042 --json    # everything after index 1042\n" +
			"  konsul kv watch app/ --from 10m            # begin 10 minutes ago",
		Args:              args(0, 1),
		ValidArgsFunction: completeKeys(f),
		RunE: func(cmd *cobra.Command, args []string) error {
			o := client.WatchOptions{Since: from, OnDisconnect: lossReporter(cmd.ErrOrStderr())}
			if len(args) == 1 {
				o.Prefix = args[0]
			}
			if err := notEmpty(cmd, "key"); err != nil {
				return err
			}
			if key != "" && len(args) == 1 {
				return usage(cmd, "either PREFIX or --key")
			}
			o.Key = key
			what := strings.TrimSpace("kv watch " + readable([]byte(o.Prefix+key)))
			return f.stream(cmd, what, func(c *client.Client) error {
				hintUnusedPattern(cmd, c, o.Prefix+key, client.Stale())
				if key != "" && from.IsZero() {
					return followKey(cmd, c, o, f.json)
				}
				return watch(cmd, c, o, keyFormat, f.json)
			})
		},
	}
	registerFrom(cmd, &from)
	cmd.Flags().StringVar(&key, "key", "", "follow this key alone, beginning with its current value")
	return cmd
}

// fromFlag is the start of a watch. Unlike a pointFlag it accepts 0, which means from now on, for a
// script that has no index yet.
type fromFlag struct{ pointFlag }

// Set implements pflag.Value.
func (f fromFlag) Set(text string) error {
	if text == "0" {
		*f.Point = client.Point{}
		return nil
	}
	return f.pointFlag.Set(text)
}

func registerFrom(cmd *cobra.Command, from *client.Point) {
	cmd.Flags().Var(fromFlag{pointFlag{from}}, "from", fromHelp+"; default: from now on")
}

// followKey prints the current value of a key and every later change. The watch starts at the index
// of the read, so it misses no change.
func followKey(cmd *cobra.Command, c *client.Client, o client.WatchOptions, asJSON bool) error {
	var meta client.Meta
	entry, err := c.Get(cmd.Context(), o.Key, client.WithMeta(&meta))
	switch {
	case err == nil:
		now := client.Event{Type: client.EventPut, Index: entry.ModifyIndex, Key: o.Key, Entry: entry,
			Time: entry.Time, Author: entry.Author}
		change := client.Change{Index: now.Index, Events: []client.Event{now}}
		if err := keyFormat.write(cmd.OutOrStdout(), change, asJSON); err != nil {
			return fmt.Errorf("writing the output: %w", err)
		}
	case !client.IsNotFound(err):
		return err
	}
	o.From = meta.Index
	o.Cluster = meta.Cluster
	return watch(cmd, c, o, keyFormat, asJSON)
}

// lossReporter reports that the connection is lost. The end of a token is routine: the watch either
// continues with the next token, or fails with an error of its own.
func lossReporter(out io.Writer) func(error) {
	report := troubleReporter(out, "", "resuming")
	return func(err error) {
		if !errors.Is(err, client.ErrUnauthenticated) {
			report(err)
		}
	}
}

// troubleReporter prints errors, but limits repeated ones: while a node is down, every attempt
// returns the same.
func troubleReporter(out io.Writer, what, next string) func(error) {
	var mu sync.Mutex
	var last time.Time
	return func(err error) {
		mu.Lock()
		defer mu.Unlock()
		if time.Since(last) < 10*time.Second {
			return
		}
		last = time.Now()
		fmt.Fprintf(out, "konsul: %s%s; %s\n", what, Reason(err), next)
	}
}

// eventFormat converts an event to a line of text, and to a value for JSON.
type eventFormat struct {
	text func(client.Event) string
	json func(client.Event) any
}

var keyFormat = eventFormat{text: keyEventText, json: keyEventJSON}

// write prints a change with one write. In JSON it is one line, so that a script which reads lines
// acts once for each transaction.
func (f eventFormat) write(out io.Writer, change client.Change, asJSON bool) error {
	if asJSON {
		line := struct {
			Index  uint64 `json:"index"`
			Events []any  `json:"events"`
		}{Index: change.Index}
		for _, event := range change.Events {
			line.Events = append(line.Events, f.json(event))
		}
		return printJSON(out, line)
	}
	var lines []byte
	for _, event := range change.Events {
		lines = fmt.Appendf(lines, "%d  ", change.Index)
		if !event.Time.IsZero() { // the events of services have none
			lines = fmt.Appendf(lines, "%s  %s  ", wire.FormatTime(event.Time), dash(prose(event.Author)))
		}
		lines = fmt.Appendf(lines, "%s  %s\n", event.Type, f.text(event))
	}
	_, err := out.Write(lines)
	return err
}

// watch prints changes until the command is interrupted.
func watch(cmd *cobra.Command, c *client.Client, o client.WatchOptions, format eventFormat, asJSON bool) error {
	ctx := cmd.Context()
	out := cmd.OutOrStdout()
	o.OnStart = func(index uint64) { reportSelected(cmd, o.Since, index) }
	for change, err := range c.Watch(ctx, o) {
		if err != nil {
			if ctx.Err() != nil {
				return nil // an interrupt is the normal end
			}
			return err
		}
		if err := format.write(out, change, asJSON); err != nil {
			return fmt.Errorf("writing the output: %w", err)
		}
	}
	return nil
}

func keyEventText(event client.Event) string {
	text := readable([]byte(event.Key))
	if event.Type == client.EventPut {
		text += "  " + readable(event.Entry.Value)
	}
	return text
}

func keyEventJSON(event client.Event) any {
	object := struct {
		Type client.EventType `json:"type"`
		wire.EncodedKey
		Entry  *client.Entry `json:"entry,omitempty"`
		Time   time.Time     `json:"time,omitzero"`
		Author string        `json:"author,omitempty"`
	}{Type: event.Type, EncodedKey: wire.KeyOf([]byte(event.Key)), Time: event.Time, Author: event.Author}
	if event.Type == client.EventPut {
		object.Entry = &event.Entry
	}
	return object
}
