package main

import (
	"errors"

	"github.com/spf13/cobra"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/cmd/konsul/internal/cli"
	"github.com/neogan74/konsul/internal/localapi"
	"github.com/neogan74/konsul/internal/snapshot"
)

// rootCommand returns `konsul` without the commands that run a node or work on its files, which
// need Unix.
func rootCommand(program, func()) *cobra.Command {
	version := programVersion()
	root := &cobra.Command{
		Use:   "konsul",
		Short: "A replicated key-value store",
		Long: "Konsul is a replicated key-value store. On Windows this program talks to a cluster; its nodes\n" +
			"run on Linux or macOS.",
		Example: "  konsul --http-addr node1:8500 kv get color",
		Version: version,
	}
	root.SetVersionTemplate("konsul {{.Version}}\n")
	cli.Prepare(root)
	// the node that restores a backup checks its records
	checksums := func(src snapshot.Source) snapshot.Source { return src }
	root.AddCommand(healthCommand(), cli.ACLCommand(nil), cli.BackupCommand(nil, checksums))
	root.AddCommand(cli.Commands(version, nil)...)
	groupCommands(root)
	return root
}

// prepareCrash is for nodes and host agents, which do not run on Windows.
func prepareCrash() {}

// configuredEndpoint returns the default address, because Windows has no node to configure.
func configuredEndpoint(file string) (localapi.Endpoint, error) {
	if file != "" {
		return localapi.Endpoint{}, errors.New("nodes do not run on Windows: use --http-addr")
	}
	return localapi.Endpoint{Addr: localapi.Reachable("127.0.0.1", client.DefaultPort)}, nil
}
