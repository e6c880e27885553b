package cli

import (
	"path"
	"strings"

	"github.com/spf13/cobra"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/repository"
)

// copyCommand is one run of `konsul kv copy` or `konsul kv move`. Its preview and its report are
// those of an apply.
type copyCommand struct {
	applyCommand
	move bool
}

func kvCopy(f *kvFlags) *cobra.Command {
	c := &copyCommand{kvFlags: f}
	cmd := c.define(&cobra.Command{
		Use:   "copy SOURCE DESTINATION",
		Short: "Copy a folder or a key, or promote one folder to another",
		Long: "Copy the keys of SOURCE to DESTINATION, as one change. The command prints the\n" +
			"difference, asks for confirmation on a terminal, writes the keys that differ,\n" +
			"and prints an undo command. See\n" +
			repository.URL + "docs/editing.md#copy-or-promote.\n\n" +
			"A SOURCE that ends with a slash is a folder, and any other is one key. If only\n" +
			"DESTINATION ends with a slash, the key goes into that folder. One folder must\n" +
			"not contain the other. If SOURCE has no key, the exit status is 3.\n\n" +
			"The copies get the flags and the rest of the TTLs, but no locks. Keys that end\n" +
			"with a session are skipped. If a key to be written is locked or another client\n" +
			"changes it meanwhile, the command writes nothing and exits with 1. Once a large\n" +
			"copy has begun, it keeps such a key, writes the others and exits with 1.\n\n" +
			"A key that is excluded from the history can only be copied to another such key.\n" +
			"A change of such keys gets a warning, and no undo command.\n\n" +
			"The values may be secrets, so they are shown only on a terminal or with\n" +
			"--show-stored.",
		Example: "  konsul kv copy staging/ prod/ --prune -m 'release 42'\n" +
			"  konsul kv copy app/pool app/pool_max",
	})
	cmd.Flags().BoolVar(&c.options.Prune, "prune", false, "delete the keys of DESTINATION that SOURCE does not have")
	return cmd
}

func kvMove(f *kvFlags) *cobra.Command {
	c := &copyCommand{kvFlags: f, move: true}
	return c.define(&cobra.Command{
		Use:   "move SOURCE DESTINATION",
		Short: "Move or rename a folder or a key",
		Long: "Copy SOURCE as `konsul kv copy` does, and delete its keys in the same change.\n" +
			"Each key is deleted in the transaction that writes its copy, so even an\n" +
			"interrupted move loses no value.\n\n" +
			"If a key of SOURCE is locked or another client changes it meanwhile, the\n" +
			"command writes nothing and exits with 1. With --partial, or once a large move\n" +
			"has begun, that key stays where it is, and the others move.",
		Example: "  konsul kv move billing/ payments/\n" +
			"  konsul kv move app/pasword app/password",
	})
}

// define adds what the two commands share.
func (c *copyCommand) define(cmd *cobra.Command) *cobra.Command {
	c.copies = true
	cmd.Args = args(2, 2)
	cmd.ValidArgsFunction = func(cmd *cobra.Command, _ []string, typed string) ([]string, cobra.ShellCompDirective) {
		return completeKeys(c.kvFlags)(cmd, nil, typed) // both arguments are keys
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		source, destination := args[0], args[1]
		switch {
		case source == "" || destination == "":
			return usage(cmd, "SOURCE and DESTINATION must not be empty")
		case strings.HasSuffix(source, "/"):
			destination = withSlash(destination)
		case strings.HasSuffix(destination, "/"):
			_, name := path.Split(source)
			destination += name
		}
		// The new values are stored ones too: they may be secrets, and they are no edits.
		c.keysOnly, c.noVerify = c.keysOnly || c.hidesStored(cmd), true
		return c.stream(cmd, "kv "+cmd.Name(), func(cluster *client.Client) error {
			return c.execute(cmd, cluster, source, destination)
		})
	}
	c.registerPlan(cmd)
	cmd.Flags().Lookup("keep-after").Usage = "take SOURCE as it was at this point, and keep later writes"
	return cmd
}

func (c *copyCommand) execute(cmd *cobra.Command, cluster *client.Client, source, destination string) error {
	return c.flow(cmd, func(o client.ApplyOptions) (client.ApplyResult, error) {
		result, err := cluster.Changes().Copy(cmd.Context(), client.CopyOptions{
			Source: source, Destination: destination, Move: c.move, Prune: o.Prune,
			From: o.From, Cluster: o.Cluster, Partial: o.Partial, DryRun: o.DryRun, Message: o.Message,
		})
		if o.DryRun && result.HistoryExcluded {
			warnNoUndo(cmd, cmd.Name(), "excluded from the history")
		}
		for i, d := range result.Differences {
			if c.move && d.After == nil {
				result.Differences[i].Before = nil // the copy above it has the same value
			}
		}
		return result, err
	})
}
