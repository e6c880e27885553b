package cli

import (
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
	var from uint64
	var key string
	cmd := &cobra.Command{
		Use:   "watch [PREFIX]",
		Short: "Print changes as they happen",
		Long: "Print every change of a key that starts with PREFIX, or of any key, until you\n" +
			"interrupt it: index, put or delete, key and value. With --json one document per line.\n" +
			"With --key follow one key: print it as it is now, if it exists, and then every change.\n" +
			"A lost connection is resumed without a gap or a repeat.",
		Example: "  konsul kv watch\n  konsul kv watch app/\n  konsul kv watch --key app/config\n" +
			"  konsul kv watch app/ --from 1042 --json    # everything after index 1042",
		Args:              args(0, 1),
		ValidArgsFunction: completeKeys(f),
		RunE: func(cmd *cobra.Command, args []string) error {
			o := client.WatchOptions{From: from, OnDisconnect: lossReporter(cmd.ErrOrStderr())}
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
				if key != "" && from == 0 {
					return followKey(cmd, c, o, f.json)
				}
				return watch(cmd, c, o, f.json)
			})
		},
	}
	cmd.Flags().Uint64Var(&from, "from", 0, "start with the changes after this index (default: from now on)")
	cmd.Flags().StringVar(&key, "key", "", "follow this key alone, beginning with its current value")
	return cmd
}

// followKey prints the current value of a key and every later change. The watch starts at the index
// of the read, so it misses no change.
func followKey(cmd *cobra.Command, c *client.Client, o client.WatchOptions, asJSON bool) error {
	var meta client.Meta
	entry, err := c.Get(cmd.Context(), o.Key, client.WithMeta(&meta))
	switch {
	case err == nil:
		now := client.Event{Type: client.EventPut, Index: entry.ModifyIndex, Key: o.Key, Entry: entry}
		if err := eventWriter(asJSON)(cmd.OutOrStdout(), now); err != nil {
			return fmt.Errorf("writing the output: %w", err)
		}
	case !client.IsNotFound(err):
		return err
	}
	o.From = meta.Index
	return watch(cmd, c, o, asJSON)
}

// lossReporter reports that the connection is lost.
func lossReporter(out io.Writer) func(error) { return troubleReporter(out, "", "resuming") }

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

func watch(cmd *cobra.Command, c *client.Client, o client.WatchOptions, asJSON bool) error {
	return watchWith(cmd, c, o, eventWriter(asJSON))
}

func eventWriter(asJSON bool) func(io.Writer, client.Event) error {
	if asJSON {
		return writeEventJSON
	}
	return writeEvent
}

// watchWith writes events until the command is interrupted.
func watchWith(cmd *cobra.Command, c *client.Client, o client.WatchOptions, write func(io.Writer, client.Event) error) error {
	ctx := cmd.Context()
	out := cmd.OutOrStdout()
	for event, err := range c.Watch(ctx, o) {
		if err != nil {
			if ctx.Err() != nil {
				return nil // an interrupt is the normal end
			}
			return err
		}
		if err := write(out, event); err != nil {
			return fmt.Errorf("writing the output: %w", err)
		}
	}
	return nil
}

func writeEvent(out io.Writer, event client.Event) error {
	if event.Type == client.EventDelete {
		_, err := fmt.Fprintf(out, "%d  delete  %s\n", event.Index, readable([]byte(event.Key)))
		return err
	}
	_, err := fmt.Fprintf(out, "%d  %s  %s  %s\n", event.Index, event.Type, readable([]byte(event.Key)), readable(event.Entry.Value))
	return err
}

// eventLine is the JSON of an event.
type eventLine struct {
	Type  client.EventType `json:"type"`
	Index uint64           `json:"index"`
	wire.EncodedKey
	Entry *client.Entry `json:"entry,omitempty"`
}

func writeEventJSON(out io.Writer, event client.Event) error {
	line := eventLine{Type: event.Type, Index: event.Index, EncodedKey: wire.KeyOf([]byte(event.Key))}
	if event.Type == client.EventPut {
		line.Entry = &event.Entry
	}
	return printJSON(out, line)
}
