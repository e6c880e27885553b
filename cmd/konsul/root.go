//go:build !windows

package main

import (
	"errors"
	"io"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/neogan74/konsul/cmd/konsul/internal/cli"
	"github.com/neogan74/konsul/fsm/statecheck"
	"github.com/neogan74/konsul/internal/repository"
	"github.com/neogan74/konsul/server"
	"github.com/neogan74/konsul/server/config"
)

// rootCommand returns `konsul`: it runs the agent, and has all other commands below it.
func rootCommand(p program, notify func()) *cobra.Command {
	version := programVersion()
	root := agentCommand(p, notify, "konsul")
	root.Short = "A replicated key-value store"
	root.Long = "Konsul is a replicated key-value store.\n\n" +
		"Without a command it runs a node, as `konsul agent` does: a durable single-node cluster in ./data\n" +
		"on 127.0.0.1:8500 by default. `konsul agent --help` lists all options."
	root.Example = "  konsul                                # a node on 127.0.0.1:8500, data in ./data\n" +
		"  konsul --port 8510 --data-dir /var/lib/konsul/data\n" +
		"  konsul kv put color blue && konsul kv get color\n" +
		"  konsul cluster status"
	root.Version = version
	root.SetVersionTemplate("konsul {{.Version}}\n")
	root.Args = nil // cobra's own rule for roots: an unknown command is an error with a suggestion
	keepShort(root.Flags())
	cli.Prepare(root)

	agent := agentCommand(p, notify, "agent")
	agent.Short = "Run a node (the default)"
	agent.Long = "Run a node, as `konsul` without a command does. Each option of the node is a\n" +
		"flag, a variable and a key of the configuration file, in this order of\n" +
		"precedence. See\n" +
		repository.URL + "docs/configuration.md.\n\n" +
		"SIGTERM and SIGINT stop the node. SIGHUP reloads the log level and the TLS files."
	agent.Example = "  konsul agent\n" +
		"  konsul agent --config konsul.yaml --print-config\n" +
		"  konsul agent --bootstrap-expect 3 --join node1:8500,node2:8500,node3:8500 \\\n" +
		"    --host 0.0.0.0 --http-advertise-addr node1:8500 " +
		"--raft-bind-addr 0.0.0.0:7000 --raft-advertise-addr node1:7000 \\\n" +
		"    --tls-cluster-key-file cluster.key --acl-enabled\n" +
		"  KONSUL_LOG_FORMAT=json konsul agent"
	root.AddCommand(agent, healthCommand())
	root.AddCommand(hostAgentCommand(p, notify))
	root.AddCommand(cli.Commands(version, localNode{p.env})...)
	offlineCommands(root, localNode{p.env})
	root.AddCommand(cli.ACLCommand(resetACL))
	root.AddCommand(cli.BackupCommand(localNode{p.env}, statecheck.Backup))
	groupCommands(root)
	return root
}

func agentCommand(p program, notify func(), use string) *cobra.Command {
	var file string
	var printOnly bool
	cmd := &cobra.Command{Use: use + " [flags]", Args: cobra.NoArgs}
	cmd.Flags().StringVar(&file, "config", "", "configuration file (YAML) [KONSUL_CONFIG]")
	cmd.Flags().BoolVar(&printOnly, "print-config", false,
		"print the configuration with the source of each value, check it and its files, and exit")
	flags := config.Register(cmd.Flags())
	cmd.Flags().SortFlags = false
	cli.CompleteValues(cmd, "log-level", "trace", "debug", "info", "warn", "error")
	cli.CompleteValues(cmd, "log-format", "text", "json")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		load := func() (*config.Result, error) {
			return config.Load(config.Input{File: file, Env: p.env, Flags: flags})
		}
		if !printOnly {
			notify() // first, because it may run the program again, which then reads the configuration
		}
		output := newLogOutput(p)
		cfg, err := load()
		if err != nil {
			return output.finish(&cli.ExitError{Code: exitUsage, Err: err})
		}
		if printOnly {
			return output.finish(printAndCheck(cmd.OutOrStdout(), cfg, output))
		}
		return output.finish(newAgent(cfg, load, p, output).run(cmd.Context()))
	}
	return cmd
}

// printAndCheck prints the configuration first, because the source of a value helps to correct it.
func printAndCheck(stdout io.Writer, cfg *config.Result, output logOutput) error {
	if err := cfg.Print(stdout); err != nil {
		return err
	}
	return server.Check(server.Config{Options: cfg, Logger: output.logger(cfg.Log)})
}

// failed gives an error the exit status of a failure, or of wrong usage if a part of the node found
// an error in the configuration.
func failed(err error) error {
	var exit *cli.ExitError
	switch {
	case err == nil:
		return nil
	case errors.As(err, &exit):
		return err
	case errors.Is(err, config.ErrInvalid):
		return &cli.ExitError{Code: exitUsage, Err: err}
	}
	return &cli.ExitError{Code: exitFailed, Err: err}
}

// keepShort hides all but the most common options from the help of `konsul`.
func keepShort(flags *pflag.FlagSet) {
	everyday := map[string]bool{"config": true, "print-config": true, "log-level": true, "leave-on-terminate": true}
	for _, o := range config.Options() {
		everyday[o.Alias] = true
	}
	flags.VisitAll(func(f *pflag.Flag) { f.Hidden = !everyday[f.Name] })
}
