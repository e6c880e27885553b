package cli

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/repository"
)

// registerFlags are the flags of `konsul service register`.
type registerFlags struct {
	*kvFlags
	service   client.Service
	meta      []string
	check     client.CheckSpec // has the flags of all checks
	keepAlive bool
}

func serviceRegister(shared *kvFlags) *cobra.Command {
	f := &registerFlags{kvFlags: shared}
	cmd := &cobra.Command{
		Use:   "register NAME",
		Short: "Register an instance of a service",
		Long: "Register an instance of a service, or replace it. --address and --port are\n" +
			"required. With --keep-alive, the command also registers the instance again if\n" +
			"it is lost. Its default id is then ADDRESS:PORT, which other commands such as\n" +
			"`konsul service check` need as --id.\n\n" +
			"The members of the cluster run the HTTP, TCP and gRPC checks. See\n" +
			repository.URL + "docs/services.md#checks.",
		Example: "  konsul service register web --address 10.0.0.7 --port 80 --tag primary --meta zone=a\n" +
			"  konsul service register web --id web-2 --address 10.0.0.8 --port 80 --ttl 30s\n" +
			"  konsul service register web --address 10.0.0.7 --port 80 --check-http http://10.0.0.7/health " +
			"--check-interval 5s\n" +
			"  konsul service register web --address 10.0.0.7 --port 80 --keep-alive",
		Args:              args(1, 1),
		ValidArgsFunction: completeServices(shared),
		RunE: func(cmd *cobra.Command, args []string) error {
			f.service.Name = args[0]
			if err := f.complete(cmd); err != nil {
				return err
			}
			what := "service register " + readable([]byte(args[0]))
			if f.keepAlive {
				return f.stream(cmd, what, func(c *client.Client) error { return f.keepRegistered(cmd, c) })
			}
			return f.run(cmd, what, func(c *client.Client) error {
				result, err := c.Register(cmd.Context(), f.service)
				if err != nil {
					return err
				}
				return f.registered(cmd, result)
			})
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&f.service.ID, "id", "", "id of the instance (default: the name; ADDRESS:PORT with --keep-alive)")
	flags.StringVar(&f.service.Address, "address", "", "address or host name of the instance")
	flags.IntVar(&f.service.Port, "port", 0, "port of the instance; 0 if it has none")
	DurationVar(flags, &f.service.TTL, "ttl", 0,
		"how long it lives without a heartbeat (default: until it is deregistered; 30s with --keep-alive)")
	flags.StringArrayVar(&f.service.Tags, "tag", nil, "a tag; may be repeated")
	flags.StringArrayVar(&f.meta, "meta", nil, "KEY=VALUE, for your own use; may be repeated")
	flags.StringVar(&f.check.HTTP, "check-http", "", "URL to GET: 2xx passes, 429 warns, all else is critical")
	flags.StringVar(&f.check.TCP, "check-tcp", "", "HOST:PORT to connect to")
	flags.StringVar(&f.check.GRPC, "check-grpc", "",
		"HOST:PORT[/SERVICE] of a gRPC health service: only SERVING passes")
	flags.BoolVar(&f.check.TLS, "check-tls", false, "the TCP and gRPC checks use TLS")
	flags.StringVar(&f.check.TLSServerName, "check-tls-server-name", "",
		"name that the certificate must have (default: the host)")
	flags.BoolVar(&f.check.TLSSkipVerify, "check-tls-skip-verify", false, "accept any certificate")
	DurationVar(flags, &f.check.TTL, "check-ttl", 0, "critical unless 'konsul service check NAME ttl' runs this often")
	DurationVar(flags, &f.check.Interval, "check-interval", 0,
		"how often the HTTP, TCP and gRPC checks run (default 10s)")
	DurationVar(flags, &f.check.Timeout, "check-timeout", 0, "how long they wait for a response (default 5s)")
	flags.BoolVar(&f.keepAlive, "keep-alive", false, "keep running, send heartbeats, and deregister when interrupted")
	return cmd
}

// complete checks the flags and completes the registration.
func (f *registerFlags) complete(cmd *cobra.Command) error {
	if err := notEmpty(cmd, "id", "check-http", "check-tcp", "check-grpc"); err != nil {
		return err
	}
	if f.service.Address == "" {
		return usage(cmd, "--address is missing: give the address or host name of the instance")
	}
	if f.service.Port < 0 || f.service.Port > 65535 {
		return usage(cmd, "--port %d: it must be 0 to 65535", f.service.Port)
	}
	meta, err := metaPairs(cmd, f.meta)
	if err != nil {
		return err
	}
	f.service.Meta = meta
	if err := f.addChecks(cmd); err != nil {
		return err
	}
	if !cmd.Flags().Changed("port") {
		return usage(cmd, "--port is missing: give the port of the instance, or 0 if it has none")
	}
	return nil
}

// addChecks adds a check for each target in the flags.
func (f *registerFlags) addChecks(cmd *cobra.Command) error {
	all := f.check
	switch runs := all.HTTP+all.TCP+all.GRPC != ""; {
	case !runs && (all.Interval != 0 || all.Timeout != 0):
		return usage(cmd, "--check-interval and --check-timeout are for --check-http, --check-tcp and --check-grpc")
	case all.TLS && all.TCP+all.GRPC == "":
		return usage(cmd, "--check-tls is for --check-tcp and --check-grpc; give --check-http a URL with https://")
	case !all.TLS && all.HTTP == "" && (all.TLSServerName != "" || all.TLSSkipVerify):
		return usage(cmd, "--check-tls-server-name and --check-tls-skip-verify are for --check-http and --check-tls")
	}
	for _, spec := range []client.CheckSpec{
		{HTTP: all.HTTP},
		{TCP: all.TCP, TLS: all.TLS},
		{GRPC: all.GRPC, TLS: all.TLS},
	} {
		if spec.HTTP+spec.TCP+spec.GRPC == "" {
			continue
		}
		spec.Interval = all.Interval
		spec.Timeout = all.Timeout
		if spec.TLS || spec.HTTP != "" {
			spec.TLSServerName = all.TLSServerName
			spec.TLSSkipVerify = all.TLSSkipVerify
		}
		f.service.Checks = append(f.service.Checks, spec)
	}
	if all.TTL != 0 {
		f.service.Checks = append(f.service.Checks, client.CheckSpec{TTL: all.TTL})
	}
	return nil
}

// metaPairs reads KEY=VALUE.
func metaPairs(cmd *cobra.Command, texts []string) (map[string]string, error) {
	pairs := make(map[string]string, len(texts))
	for _, text := range texts {
		key, value, ok := strings.Cut(text, "=")
		if !ok || key == "" {
			return nil, usage(cmd, "--meta %q: it must be KEY=VALUE", text)
		}
		if _, twice := pairs[key]; twice {
			return nil, usage(cmd, "--meta %s is given twice", key)
		}
		pairs[key] = value
	}
	return pairs, nil
}

func (f *registerFlags) registered(cmd *cobra.Command, result client.RegisterResult) error {
	text := fmt.Sprintf("%s is registered (index %d)", instanceName(result.Name, result.ID), result.ModifyIndex)
	return f.done(cmd, result, text)
}

// keepRegistered keeps the instance registered until an interrupt.
func (f *registerFlags) keepRegistered(cmd *cobra.Command, c *client.Client) error {
	interrupted, stop := signal.NotifyContext(cmd.Context(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	name := instanceName(f.service.Name, f.service.ID)
	r, err := c.KeepAlive(interrupted, f.service, client.KeepAliveOptions{
		OnTrouble: troubleReporter(cmd.ErrOrStderr(), "the heartbeat of "+name+" failed: ", "trying again"),
		OnRegister: func(result client.RegisterResult) {
			fmt.Fprintf(cmd.ErrOrStderr(), "konsul: %s was gone and is registered again (index %d)\n",
				instanceName(result.Name, result.ID), result.ModifyIndex)
		},
	})
	if err != nil {
		return err
	}
	if err := f.registered(cmd, r.RegisterResult); err != nil {
		return err
	}
	<-interrupted.Done()
	stop() // a second interrupt ends the program at once
	ctx, cancel := context.WithTimeout(context.WithoutCancel(cmd.Context()), f.timeout)
	defer cancel()
	if err := r.Close(ctx); err != nil {
		return fmt.Errorf("deregistering: %w", err)
	}
	if f.json {
		return nil
	}
	_, err = fmt.Fprintf(cmd.OutOrStdout(), "%s is deregistered\n", instanceName(r.Name, r.ID))
	return err
}
