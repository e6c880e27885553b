//go:build !windows

package main

import (
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/neogan74/konsul/consul/hostagent"
	"github.com/neogan74/konsul/internal/repository"
)

func hostImportCommand() *cobra.Command {
	var im hostagent.Import
	cmd := &cobra.Command{
		Use:   "import CONSUL_DATA_DIR",
		Short: "Take over the services, checks and maintenance of Consul's agent",
		Long: "Copy the services, checks and maintenance of this host from the data_dir of\n" +
			"Consul's agent, and name what cannot move. The agent's settings are not copied:\n" +
			"the command lists them with their replacements. Consul's files do not change.\n\n" +
			"Use --dry-run while Consul's agent still runs. Import after it has stopped, give\n" +
			"the new data directory to the host agent's user, and start the host agent.\n" +
			"See " + repository.URL + "docs/migration.md.",
		Example: "  konsul host-agent import /var/lib/consul --dry-run\n" +
			"  konsul host-agent import /var/lib/consul",
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			im.ConsulDir = args[0]
			return failed(importHost(im, cmd.OutOrStdout()))
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&im.ConfigDir, "config-dir", "/etc/consul.d",
		"directory with Consul's service definitions, which the host agent needs, too; empty = none")
	flags.StringVar(&im.DataDir, "data-dir", "/var/lib/konsul-host-agent", "data directory of the host agent")
	flags.BoolVar(&im.Scripts, "enable-local-script-checks", false,
		"accept script checks in the definition files; the host agent needs this flag, too")
	flags.BoolVar(&im.DryRun, "dry-run", false, "write nothing, and fail if something cannot move")
	return cmd
}

// importHost runs an import and prints its problems. They make only a dry run fail. In a real run
// Consul's agent has stopped already, and one bad service must not keep the others offline.
func importHost(im hostagent.Import, out io.Writer) error {
	all, err := im.Run()
	if err != nil {
		return err
	}
	for _, name := range all.Skipped {
		fmt.Fprintf(out, "skipped: %s: only files named *.json or *.hcl are read\n", name)
	}
	for _, setting := range all.Settings {
		fmt.Fprintln(out, "not copied:", setting)
	}
	for _, problem := range all.Problems {
		fmt.Fprintln(out, "cannot move:", problem)
	}
	for _, in := range all.Instances {
		fmt.Fprintf(out, "service %q\n", in.Id)
		for _, check := range in.Checks {
			fmt.Fprintf(out, "  check %q\n", check.Id)
		}
	}
	for _, check := range all.NodeChecks {
		fmt.Fprintf(out, "check %q\n", check.Id)
	}
	if im.DryRun && len(all.Problems) > 0 {
		return errors.New("parts of this host cannot move; replace or remove them before you stop Consul's agent")
	}
	return nil
}
