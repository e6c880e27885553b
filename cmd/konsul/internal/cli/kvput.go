package cli

import (
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/bounded"
)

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
			var options []client.WriteOption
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
				options = append(options, client.Message(message))
				put := func() (client.PutResult, error) { return c.Put(cmd.Context(), args[0], value, options...) }
				done := "set"
				switch {
				case guarded:
					op := withCAS(cmd, client.OpSet(args[0], value).WithFlags(flags).WithTTL(ttl), cas)
					put = func() (client.PutResult, error) {
						result, err := commitOp(cmd, c, op, guarded, client.Message(message))
						e := result.Entry
						return client.PutResult{
							ModifyIndex: e.ModifyIndex,
							CreateIndex: e.CreateIndex,
							LockIndex:   e.LockIndex,
						}, err
					}
				case acquire != "":
					done = "set and held"
					put = func() (client.PutResult, error) {
						return c.Acquire(cmd.Context(), args[0], value, acquire, options...)
					}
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
	DurationVar(cmd.Flags(), &ttl, "ttl", 0, "how long the key lives (default: until it is deleted)")
	cmd.Flags().StringVar(&acquire, "acquire", "",
		"write only if this session can hold the key, and make it the holder")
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
		value, err := bounded.ReadAll(cmd.InOrStdin(), client.MaxValueLen)
		return value, explain("reading standard input", err)
	case strings.HasPrefix(arg, "@"):
		value, err := bounded.ReadFile(arg[1:], client.MaxValueLen)
		if errors.Is(err, fs.ErrNotExist) {
			err = fmt.Errorf("%w; a text that starts with @ comes from standard input, with - as VALUE", err)
		}
		return value, explain("reading the value", err)
	}
	return []byte(arg), nil
}
