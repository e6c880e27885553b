package cli

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/client/wire"
)

// These constants bound the keys that one request of a long list returns.
const (
	listPage       = 1000
	listValuesPage = 200
	countPage      = 10000
)

func kvList(f *kvFlags) *cobra.Command {
	var keysOnly, values bool
	var contains, separator string
	var read readFlags
	cmd := &cobra.Command{
		Use:   "list [PREFIX]",
		Short: "List keys in byte order",
		Long: "List all keys, or the keys that start with PREFIX, in byte order. A prefix has\n" +
			"no wildcards: write `app/`, not `app/*`. Unprintable text is quoted.\n\n" +
			"To browse many keys, list one level with `--separator /`. A folder such as\n" +
			"`app/db/` then stands for all keys in it, and has no value. To list the\n" +
			"contents of a folder, end PREFIX with the separator.",
		Example: "  konsul kv list\n  konsul kv list app/\n  konsul kv list app/ --values\n" +
			"  konsul kv list app/ --json\n  konsul kv list app/ --separator /     # one level, like ls",
		Args:              args(0, 1),
		ValidArgsFunction: completeKeys(f),
		RunE: func(cmd *cobra.Command, args []string) error {
			if keysOnly && values {
				return usage(cmd, "--keys-only and --values exclude each other")
			}
			if err := notEmpty(cmd, "separator"); err != nil {
				return err
			}
			if separator != "" && contains != "" {
				return usage(cmd, "--contains and --separator exclude each other: a search lists whole keys")
			}
			o := client.ListOptions{PageSize: listPage, Contains: contains, Separator: separator}
			if len(args) == 1 {
				o.Prefix = args[0]
			}
			what := strings.TrimSpace("kv list " + readable([]byte(o.Prefix)))
			return f.stream(cmd, what, func(c *client.Client) error {
				defer read.report(cmd)
				out := bufio.NewWriter(cmd.OutOrStdout())
				if err := list(cmd.Context(), out, c, o, values, f.json, read.options()); err != nil {
					_ = out.Flush() // print the keys before the error
					return err
				}
				hintUnusedPattern(cmd, c, o.Prefix, read.options()...)
				return out.Flush()
			})
		},
	}
	cmd.Flags().StringVar(&contains, "contains", "", "list only keys with this `text` in their name, in any case")
	cmd.Flags().StringVar(&separator, "separator", "",
		"list one level of the folders that end with this `text`, such as /")
	cmd.Flags().BoolVar(&keysOnly, "keys-only", false, "print keys only (the default)")
	cmd.Flags().BoolVar(&values, "values", false, "print values, too")
	cmd.Flags().Var(pointFlag{&read.at}, "at", "read the state at "+pointHelp)
	registerStale(cmd, &read.stale)
	return cmd
}

func list(
	ctx context.Context,
	out *bufio.Writer,
	c *client.Client,
	o client.ListOptions,
	values, asJSON bool,
	options []client.ReadOption,
) error {
	print := lines(out)
	if asJSON {
		print = array(out)
	}
	if !values {
		for key, err := range c.Keys(ctx, o, options...) {
			if err != nil {
				return err
			}
			if err := print([]string{key}, listedKey(key)); err != nil {
				return err
			}
		}
		return print(nil, nil)
	}
	o.PageSize = listValuesPage
	for entry, err := range c.List(ctx, o, options...) {
		if err != nil {
			return err
		}
		columns := []string{entry.Key}
		if !entry.Folder {
			columns = append(columns, string(entry.Value))
		}
		if err := print(columns, entry); err != nil {
			return err
		}
	}
	return print(nil, nil)
}

// listedKey returns a key for a JSON list: text, or an object if it is not UTF-8.
func listedKey(key string) any {
	if j := wire.KeyOf([]byte(key)); j.KeyEncoding != "" {
		return j
	}
	return key
}

// printer prints one item, as columns or as JSON; nil columns end the list.
type printer func(columns []string, item any) error

func lines(out io.Writer) printer {
	return func(columns []string, _ any) error {
		if columns == nil {
			return nil
		}
		readables := make([]string, len(columns))
		for i, column := range columns {
			readables[i] = readable([]byte(column))
		}
		_, err := fmt.Fprintln(out, strings.Join(readables, "  "))
		return err
	}
}

// array writes a JSON array item by item, so a long list is never completely in memory.
func array(out io.Writer) printer {
	before := "["
	return func(columns []string, item any) error {
		if columns == nil {
			if before == "[" {
				before = "[]"
			} else {
				before = "\n]"
			}
			_, err := fmt.Fprintln(out, before)
			return err
		}
		var encoded bytes.Buffer
		if err := printJSON(&encoded, item); err != nil {
			return err
		}
		_, err := fmt.Fprintf(out, "%s\n  %s", before, bytes.TrimSuffix(encoded.Bytes(), []byte("\n")))
		before = ","
		return err
	}
}
