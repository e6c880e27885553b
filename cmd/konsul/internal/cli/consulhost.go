package cli

import (
	"errors"
	"fmt"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/neogan74/konsul/client"
)

func hostCommand() *cobra.Command {
	f := &kvFlags{}
	cmd := group("host", "Control the running agent of a host",
		"Control a running `konsul host-agent`, by default that of this machine. With tokens, the\n"+
			"commands need hosts: {NAME: write} or agents: {NAME: write}. A node identity has neither.",
		hostReload(f), hostLeave(f))
	f.register(cmd, defaultTimeout)
	cmd.PersistentFlags().BoolVar(&f.json, "json", false, "print JSON")
	return cmd
}

// onHostAgent is like run, but for a single agent. With several addresses the command could reach
// another host.
func (f *kvFlags) onHostAgent(cmd *cobra.Command, fn func(*client.Client) error) error {
	return f.run(cmd, "host "+cmd.Name(), func(c *client.Client) error {
		if len(c.Cluster().Nodes(cmd.Context())) > 1 {
			return usage(cmd, "the command is for one host agent: give its own name or IP address in --http-addr")
		}
		err := fn(c)
		if errors.Is(err, syscall.ECONNREFUSED) { // the usual advice is to start a server
			return fmt.Errorf("%s; is `konsul host-agent` running there? Name its address with --http-addr",
				Reason(err))
		}
		if client.IsNotFound(err) { // a server has no such endpoint; exitNotFound would mean a missing host
			return usage(cmd, "%s", Reason(err))
		}
		if errors.Is(err, client.ErrForbidden) { // the refused token may be the agent's default token
			return fmt.Errorf("%s; use --token-file with a management token, "+
				"or one with hosts: {NAME: write} or agents: {NAME: write}", Reason(err))
		}
		return err
	})
}

func hostReload(f *kvFlags) *cobra.Command {
	return &cobra.Command{
		Use:   "reload",
		Short: "Reload the definition files, token files and certificates",
		Long: "Make the agent read its definition files, token files and certificates again, as SIGHUP does.\n" +
			"The command fails if the agent refuses the files. A single definition that the agent cannot\n" +
			"serve is a warning.",
		Example: "  konsul host reload\n  konsul host reload --token-file /etc/konsul/host.token",
		Args:    args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return f.onHostAgent(cmd, func(c *client.Client) error {
				problems, err := c.Admin().ReloadHostAgent(cmd.Context())
				if err != nil {
					return err
				}
				if !f.json {
					for _, problem := range problems {
						fmt.Fprintln(cmd.ErrOrStderr(), "warning:", oneLine(problem))
					}
				}
				return f.done(cmd, map[string]any{"problems": problems}, "reloaded")
			})
		},
	}
}

func hostLeave(f *kvFlags) *cobra.Command {
	return &cobra.Command{
		Use:   "leave",
		Short: "Take the host out of the registry, and stop its agent",
		Long: "Remove the host from the registry, end its sessions, and stop its agent. If the\n" +
			"servers do not confirm the removal, the command fails, but the agent still\n" +
			"stops. Its next start registers the host and its services again.",
		Example: "  konsul host leave\n  konsul host leave --token-file /etc/konsul/host.token",
		Args:    args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return f.onHostAgent(cmd, func(c *client.Client) error {
				if err := c.Admin().LeaveHostAgent(cmd.Context()); err != nil {
					return err
				}
				return f.done(cmd, map[string]any{"left": true}, "the host has left")
			})
		},
	}
}
