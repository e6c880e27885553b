package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/client/wire"
)

// kvFlags are the flags of all kv commands.
type kvFlags struct {
	connection
	json bool
}

func kvCommand(node LocalNode) *cobra.Command {
	f := &kvFlags{}
	cmd := group("kv", "Read, write, list and watch keys",
		"Read, write, list and watch keys. A key is any bytes; \"/\" has no meaning of its own.\n\n"+
			"To find a bad change and revert it:\n\n"+
			"  konsul kv log [PREFIX]    the newest changes, with index, author and message\n"+
			"  konsul kv show 281        the differences of the change with index 281\n"+
			"  konsul kv undo 281        revert it, and keep all later changes",
		kvGet(f), kvPut(f), kvEdit(f), kvAdd(f), kvDelete(f), kvCopy(f), kvMove(f), kvApply(f, node), kvPull(f),
		kvUndo(f), kvRollback(f), kvDiff(f), kvList(f), kvLog(f), kvShow(f), kvWatch(f))
	f.register(cmd, defaultTimeout)
	cmd.PersistentFlags().BoolVar(&f.json, "json", false, "print JSON")
	return cmd
}

func kvGet(f *kvFlags) *cobra.Command {
	var raw, detail bool
	var read readFlags
	cmd := &cobra.Command{
		Use:   "get KEY",
		Short: "Print the value of a key",
		Long: "Print the value of a key. A pipe or a file gets the exact bytes. A terminal\n" +
			"shows control characters escaped, and gets a final newline. With --detail or\n" +
			"--json, also print its indexes, TTL, session, time and author.",
		Example: "  konsul kv get app/config\n" +
			"  konsul kv get app/logo > logo.png\n" +
			"  konsul kv get jobs/cleanup --detail\n" +
			"  konsul kv get app/config --at 1042    # as it was at index 1042\n" +
			"  konsul kv get app/config --at 10m     # as it was 10 minutes ago",
		Args:              keyArgs(1, 1),
		ValidArgsFunction: completeKeys(f),
		RunE: func(cmd *cobra.Command, args []string) error {
			return f.run(cmd, "kv get "+readable([]byte(args[0])), func(c *client.Client) error {
				entry, err := c.Get(cmd.Context(), args[0], read.options()...)
				read.report(cmd)
				if client.IsNotFound(err) && !f.json { // a JSON error is alone on standard error
					hintPattern(cmd, args[0])
				}
				if err != nil {
					return orBelow(cmd.Context(), c, args[0], err, read.options())
				}
				if f.json {
					return printJSON(cmd.OutOrStdout(), entry)
				}
				if detail {
					return printEntry(cmd.OutOrStdout(), entry)
				}
				return writeValue(cmd.OutOrStdout(), entry.Value, raw)
			})
		},
	}
	cmd.Flags().BoolVar(&detail, "detail", false, "print the key's metadata, too")
	cmd.Flags().BoolVar(&raw, "raw", false, "never add a newline, even on a terminal")
	registerStale(cmd, &read.stale)
	cmd.Flags().Var(pointFlag{&read.at}, "at", "read the state at "+pointHelp)
	return cmd
}

// orBelow adds a hint to the error of a missing key if there are keys that begin with it and a
// slash.
func orBelow(ctx context.Context, c *client.Client, key string, err error, options []client.ReadOption) error {
	if !client.IsNotFound(err) {
		return err
	}
	below := withSlash(key)
	page, listed := c.ListKeys(ctx, client.ListOptions{Prefix: below, PageSize: 1}, options...)
	if listed != nil || len(page.Keys) == 0 {
		return err
	}
	text := fmt.Sprintf("kv get %s: %s, but there are keys below it: see `konsul kv list %s`",
		readable([]byte(key)), Reason(err), wire.ShellOperand(below))
	return &ExitError{Code: exitNotFound, Err: &explained{text: text, cause: err}}
}

func writeValue(w io.Writer, value []byte, raw bool) error {
	if _, err := w.Write(value); err != nil {
		return err
	}
	if raw || !isTerminal(w) {
		return nil
	}
	_, err := io.WriteString(w, "\n")
	return err
}

// printEntry prints an entry as a table. Empty fields are left out.
func printEntry(out io.Writer, e client.Entry) error {
	rows := [][]string{
		{"key", readable([]byte(e.Key))},
		{"value", readable(e.Value)},
		{"create index", number(e.CreateIndex)},
		{"modify index", number(e.ModifyIndex)},
		{"flags", number(e.Flags)},
	}
	if e.ExpiresIn > 0 {
		rows = append(rows, []string{"expires in", e.ExpiresIn.String()})
	}
	if e.LockIndex > 0 {
		holder := cmp.Or(e.Session, "nobody")
		rows = append(rows, []string{"lock index", number(e.LockIndex)}, []string{"held by session", holder})
	}
	if !e.Time.IsZero() {
		rows = append(rows, []string{"time", wire.FormatTime(e.Time)})
	}
	if e.Author != "" {
		rows = append(rows, []string{"author", prose(e.Author)})
	}
	return table(out, rows)
}

// keyArgs checks arguments of which the first is a key.
func keyArgs(least, most int) cobra.PositionalArgs {
	count := args(least, most)
	return func(cmd *cobra.Command, args []string) error {
		if err := count(cmd, args); err != nil {
			return err
		}
		if args[0] == "" {
			return usage(cmd, "the key is empty")
		}
		return nil
	}
}

// run calls fn with a client and explains its error. It sets a context with --timeout on cmd.
func (c *connection) run(cmd *cobra.Command, what string, fn func(*client.Client) error) error {
	return c.stream(cmd, what, func(made *client.Client) error {
		ctx, cancel := context.WithTimeout(cmd.Context(), c.timeout)
		defer cancel()
		defer cmd.SetContext(cmd.Context()) // the next step of the command gets its own timeout
		cmd.SetContext(ctx)
		return fn(made)
	})
}

// longStep returns the context for a request whose time grows with the store, and shows the wait
// until done is called. The default of --timeout does not apply, but a value from the user does.
func (c *connection) longStep(cmd *cobra.Command, what string) (ctx context.Context, done func()) {
	stop := showWait(cmd, what)
	if !cmd.Flags().Changed("timeout") {
		return cmd.Context(), stop
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), c.timeout)
	return ctx, func() { cancel(); stop() }
}

// stream is like run, but has no overall timeout. It is for long transfers and watches.
func (c *connection) stream(cmd *cobra.Command, what string, fn func(*client.Client) error) error {
	made, err := c.client(cmd)
	if err != nil {
		return err
	}
	return explain(what, fn(made))
}
