package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/client/wire"
)

// kvFlags are the flags of all kv commands.
type kvFlags struct {
	connection
	json bool
}

func kvCommand() *cobra.Command {
	f := &kvFlags{}
	cmd := group("kv", "Read, write, list and watch keys",
		"Read, write, list and watch keys. A key is any bytes; \"/\" has no meaning of its own.",
		kvGet(f), kvPut(f), kvAdd(f), kvDelete(f), kvApply(f), kvUndo(f), kvRollback(f), kvDiff(f), kvList(f), kvHistory(f), kvLog(f), kvWatch(f))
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
		Example: "  konsul kv get app/config\n  konsul kv get app/logo > logo.png\n  konsul kv get jobs/cleanup --detail\n" +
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
	below := strings.TrimSuffix(key, "/") + "/"
	page, listed := c.ListKeys(ctx, client.ListOptions{Prefix: below, PageSize: 1}, options...)
	if listed != nil || len(page.Keys) == 0 {
		return err
	}
	text := fmt.Sprintf("kv get %s: %s, but there are keys below it: see `konsul kv list %s`", readable([]byte(key)), Reason(err), readable([]byte(below)))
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
		holder := e.Session
		if holder == "" {
			holder = "nobody"
		}
		rows = append(rows, []string{"lock index", number(e.LockIndex)}, []string{"held by session", holder})
	}
	if !e.Time.IsZero() {
		rows = append(rows, []string{"time", wire.FormatTime(e.Time)})
	}
	if e.Author != "" {
		rows = append(rows, []string{"author", readable([]byte(e.Author))})
	}
	return table(out, rows)
}

func kvPut(f *kvFlags) *cobra.Command {
	var cas, flags uint64
	var ttl time.Duration
	var acquire, release, message string
	var guarded bool
	cmd := &cobra.Command{
		Use:   "put KEY VALUE|-|@FILE",
		Short: "Write a key",
		Long: "Write a key. The value is the text itself, `-` for standard input, or `@FILE`\n" +
			"for the contents of a file. Put `--` before a value that starts with a dash.\n" +
			"Use standard input for a value that starts with `@`.",
		Example: "  konsul kv put app/config on\n  konsul kv put app/logo @logo.png\n" +
			"  konsul kv put db/pool 20 -m 'more connections for the sale'\n" +
			"  date | konsul kv put app/started -\n" +
			"  konsul kv put app/offset -- -5\n" +
			"  konsul kv put app/config off --cas 1042    # only if it is unchanged since index 1042\n" +
			"  konsul kv put app/lock me --cas 0          # only if it does not exist yet\n" +
			"  konsul kv put app/seen now --ttl 10m       # it expires\n" +
			"  konsul kv put jobs/leader $HOSTNAME --acquire $SESSION    # see konsul session, konsul lock",
		Args:              keyArgs(2, 2),
		ValidArgsFunction: completeKeys(f),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := notEmpty(cmd, "acquire", "release"); err != nil {
				return err
			}
			value, err := readValue(cmd, args[1])
			if err != nil {
				return err
			}
			options := []client.WriteOption{client.Message(message)}
			if cmd.Flags().Changed("cas") {
				options = append(options, client.CAS(cas))
			}
			if cmd.Flags().Changed("flags") {
				options = append(options, client.Flags(flags))
			}
			if cmd.Flags().Changed("ttl") {
				options = append(options, client.TTL(ttl))
			}
			if acquire != "" && release != "" {
				return usage(cmd, "--acquire and --release exclude each other")
			}
			if guarded && (acquire != "" || release != "") {
				return usage(cmd, "--guard excludes --acquire and --release")
			}
			name := readable([]byte(args[0]))
			return f.run(cmd, "kv put "+name, func(c *client.Client) error {
				put := func() (client.PutResult, error) { return c.Put(cmd.Context(), args[0], value, options...) }
				done := "set"
				switch {
				case guarded:
					op := withCAS(cmd, client.OpSet(args[0], value).WithFlags(flags).WithTTL(ttl), cas)
					put = func() (client.PutResult, error) {
						result, err := commitOp(cmd, c, op, guarded, client.Message(message))
						e := result.Entry
						return client.PutResult{ModifyIndex: e.ModifyIndex, CreateIndex: e.CreateIndex, LockIndex: e.LockIndex}, err
					}
				case acquire != "":
					done = "set and held"
					put = func() (client.PutResult, error) { return c.Acquire(cmd.Context(), args[0], value, acquire, options...) }
				case release != "":
					done = "set and released"
					put = func() (client.PutResult, error) {
						return c.PutAndRelease(cmd.Context(), args[0], value, release, options...)
					}
				}
				result, err := put()
				if err != nil {
					return err
				}
				if f.json {
					return printJSON(cmd.OutOrStdout(), struct {
						wire.EncodedKey
						client.PutResult
					}{wire.KeyOf([]byte(args[0])), result})
				}
				_, err = fmt.Fprintf(cmd.OutOrStdout(), "%s is %s (index %d)\n", name, done, result.ModifyIndex)
				return err
			})
		},
	}
	cmd.Flags().Uint64Var(&cas, "cas", 0, "write only if the key's modify_index is this; 0 = only if it does not exist")
	cmd.Flags().DurationVar(&ttl, "ttl", 0, "how long the key lives (default: until it is deleted)")
	cmd.Flags().StringVar(&acquire, "acquire", "", "write only if this session can hold the key, and make it the holder")
	cmd.Flags().StringVar(&release, "release", "", "write only if this session holds the key, and release it")
	cmd.Flags().Uint64Var(&flags, "flags", 0, "a number kept with the entry, for your own use")
	cmd.Flags().BoolVar(&guarded, "guard", false, guardHelp)
	registerMessage(cmd, &message)
	return cmd
}

// readValue returns the value for VALUE, - or @FILE.
func readValue(cmd *cobra.Command, arg string) ([]byte, error) {
	switch {
	case arg == "-":
		value, err := io.ReadAll(cmd.InOrStdin())
		return value, explain("reading standard input", err)
	case strings.HasPrefix(arg, "@"):
		value, err := os.ReadFile(arg[1:])
		if errors.Is(err, fs.ErrNotExist) {
			err = fmt.Errorf("%w; a text that starts with @ comes from standard input, with - as VALUE", err)
		}
		return value, explain("reading the value", err)
	}
	return []byte(arg), nil
}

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
			options := []client.WriteOption{client.Message(message)}
			if cmd.Flags().Changed("cas") {
				if prefix {
					return usage(cmd, "--cas and --prefix exclude each other")
				}
				options = append(options, client.CAS(cas))
			}
			what := "kv delete " + readable([]byte(args[0]))
			if prefix {
				return f.stream(cmd, what, func(c *client.Client) error { return deletePrefix(cmd, f, c, args[0], message, yes, guarded) })
			}
			return f.run(cmd, what, func(c *client.Client) error {
				if guarded {
					result, err := commitOp(cmd, c, withCAS(cmd, client.OpDelete(args[0]), cas), guarded, client.Message(message))
					if err != nil {
						return err
					}
					return printDeleted(cmd, f, args[0], result.Deleted > 0)
				}
				return deleteKey(cmd, f, c, args[0], options)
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
	n, err := commitDeletePrefix(cmd, c, prefix, guarded, client.Message(message), client.WithMeta(&meta))
	if err != nil {
		return err
	}
	if n == 0 {
		hintPattern(cmd, prefix)
	}
	doc := map[string]any{"deleted": n, "index": meta.Index}
	if undoable && n > 0 && meta.Index > 0 {
		doc["undo"] = undoCommand(cmd, prefix, meta.Index, meta.Index)
	}
	return f.doneWithUndo(cmd, doc, plural(n, "key is", "keys are")+" deleted")
}

// checkUndo reports whether the deletion of a prefix could be undone, and warns if not.
func checkUndo(cmd *cobra.Command, f *kvFlags, c *client.Client, prefix string) (bool, error) {
	ctx, cancel := context.WithTimeout(cmd.Context(), f.timeout)
	defer cancel()
	undoable, err := c.Changes().CanUndoDeletion(ctx, prefix)
	if err == nil && !undoable {
		fmt.Fprintln(cmd.ErrOrStderr(), "warning: this deletion cannot be undone, because the keys are too large for the history, or excluded from it")
	}
	return undoable, err
}

func commitDeletePrefix(cmd *cobra.Command, c *client.Client, prefix string, guarded bool, options ...client.WriteOption) (int, error) {
	if !guarded {
		return c.DeletePrefix(cmd.Context(), prefix, options...)
	}
	result, err := commitOp(cmd, c, client.OpDeletePrefix(prefix), guarded, options...)
	return result.Deleted, err
}

// confirmDeletion counts the keys with a prefix, and asks for confirmation if there are any.
func confirmDeletion(cmd *cobra.Command, c *client.Client, prefix string) error {
	n := 0
	for _, err := range c.Keys(cmd.Context(), client.ListOptions{Prefix: prefix, PageSize: countPage}) {
		if err != nil {
			return err
		}
		n++
	}
	if n == 0 {
		return nil
	}
	fmt.Fprintf(cmd.ErrOrStderr(), "This deletes %s with %s\n", plural(n, "key that starts", "keys that start"), readable([]byte(prefix)))
	return Confirm(cmd, cmd.ErrOrStderr())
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

// stream is like run, but has no overall timeout. It is for long transfers and watches.
func (c *connection) stream(cmd *cobra.Command, what string, fn func(*client.Client) error) error {
	made, err := c.client(cmd)
	if err != nil {
		return err
	}
	return explain(what, fn(made))
}
