package cli

import (
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/neogan74/konsul/client"
)

func kvAdd(f *kvFlags) *cobra.Command {
	var cas uint64
	var ttl time.Duration
	var guarded bool
	var message string
	cmd := &cobra.Command{
		Use:   "add KEY AMOUNT",
		Short: "Add to the integer in a key",
		Long: "Add AMOUNT, which may be negative, to the decimal integer in a key, and print the sum.\n" +
			"Concurrent additions never conflict. A missing key counts as 0. If the value or the sum is\n" +
			"not a signed 64-bit integer, the command fails and changes nothing.",
		Example: "  konsul kv add builds/number 1\n  konsul kv add stock/apples -5\n" +
			"  konsul kv add rate/alice 1 --ttl 1m    # starts again a minute after the first addition",
		ValidArgsFunction: completeKeys(f),
		RunE: func(cmd *cobra.Command, args []string) error {
			key, amount, err := parseAddition(cmd, args)
			if err != nil {
				return err
			}
			op := withCAS(cmd, client.OpAdd(key, amount).WithTTL(ttl), cas)
			return f.run(cmd, "kv add "+readable([]byte(key)), func(c *client.Client) error {
				result, err := commitOp(cmd, c, op, guarded, client.Message(message))
				if err != nil {
					return err
				}
				return f.done(cmd, result, strconv.FormatInt(result.Sum, 10))
			})
		},
	}
	cmd.Flags().SetInterspersed(false) // see parseAddition
	cmd.Flags().Uint64Var(&cas, "cas", 0, "add only if the key's modify_index is this; 0 = only if it does not exist")
	DurationVar(cmd.Flags(), &ttl, "ttl", 0, "how long the key lives, unless it has a TTL already")
	cmd.Flags().BoolVar(&guarded, "guard", false, guardHelp)
	registerMessage(cmd, &message)
	return cmd
}

// parseAddition parses the arguments from KEY on, flags included. Cobra stops at KEY, because it
// would take an AMOUNT such as -5 for a flag.
func parseAddition(cmd *cobra.Command, args []string) (key string, amount int64, err error) {
	positional := min(len(args), 1)
	if len(args) > 1 && isNegative(args[1]) {
		positional = 2
	}
	flags := cmd.Flags()
	if len(args) > positional {
		flags.SetInterspersed(true)
		if err := flags.Parse(args[positional:]); err != nil {
			return "", 0, flagError(cmd, err)
		}
		args = slices.Concat(args[:positional], flags.Args())
	}
	if flags.Changed("help") {
		return "", 0, pflag.ErrHelp
	}
	if err := keyArgs(2, 2)(cmd, args); err != nil {
		return "", 0, err
	}
	amount, err = strconv.ParseInt(args[1], 10, 64)
	if err != nil {
		return "", 0, usage(cmd, "AMOUNT %q: it must be a signed 64-bit integer, such as 1 or -5", args[1])
	}
	return args[0], amount, nil
}

func isNegative(arg string) bool {
	return len(arg) > 1 && arg[0] == '-' && arg[1] >= '0' && arg[1] <= '9'
}
