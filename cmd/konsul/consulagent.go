//go:build !windows

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/url"
	"os"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/spf13/cobra"

	"github.com/neogan74/konsul/client/apicall"
	"github.com/neogan74/konsul/client/clientenv"
	"github.com/neogan74/konsul/cmd/konsul/internal/cli"
	"github.com/neogan74/konsul/consul/hostagent"
	v1 "github.com/neogan74/konsul/consul/v1"
	"github.com/neogan74/konsul/internal/fair"
	"github.com/neogan74/konsul/internal/repository"
	"github.com/neogan74/konsul/internal/security/certs"
	"github.com/neogan74/konsul/internal/security/secretfile"
	"github.com/neogan74/konsul/internal/setting"
	"github.com/neogan74/konsul/server/config"
)

// hostStopTimeout bounds the wait for open requests when a host agent stops.
const hostStopTimeout = 5 * time.Second

// hostProcessors bounds the processors of a host agent, which mostly waits. With a second one, the
// runtime wakes another thread for nearly every request, and an agent with 100 checks needs about
// 50 % more CPU time. The runtime also keeps memory for each processor: 32 of them add 3 MB.
const hostProcessors = 1

// hostConnections bounds the connections to the API of a host agent.
const hostConnections = 4096

// hostFlags are the options of `konsul host-agent`.
type hostFlags struct {
	hostagent.Config
	secure                      cli.Secure
	log                         config.Log
	httpAddrs, httpsAddrs       []string
	https                       certs.Options
	configDir                   string
	tokenFile, defaultTokenFile string
	withoutTokens               bool
	leaveOnStop                 bool
	scripts                     bool
	checkOnly                   bool
	isSet                       func(flag string) bool
}

func hostAgentCommand(p program, notify func()) *cobra.Command {
	var f hostFlags
	cmd := &cobra.Command{
		Use:   "host-agent --servers ADDR,... [flags]",
		Short: "Run the agent of a host, for programs that expect Consul on localhost",
		Long: "Run the agent of a host, which replaces Consul's client agent. Programs\n" +
			"register their services with it, and it runs their checks. It forwards other\n" +
			"requests to the servers. See\n" +
			repository.URL + "docs/host-agent.md.\n\n" +
			"--cacert, --client-cert, --client-key and --tls-server-name apply to the\n" +
			"connections to the servers. SIGHUP has the effect of `konsul host reload`.",
		Example: "  konsul host-agent --servers 10.0.0.1,10.0.0.2,10.0.0.3\n" +
			"  konsul host-agent --servers k1,k2,k3 --cacert ca.pem --token-file host.token --config-dir /etc/consul.d",
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if !f.checkOnly {
				notify()
			}
			output := newLogOutput(p)
			return output.finish(f.run(cmd.Context(), p, output))
		},
	}
	flags := cmd.Flags()
	f.isSet = flags.Changed
	flags.StringSliceVar(&f.Servers.Addresses, "servers", nil, "API addresses of the servers: host, host:port or a URL")
	flags.StringVar(&f.Name, "node-name", "", "name of this host in the registry (default: the host name)")
	flags.StringVar(&f.Address, "advertise-addr", "",
		"address of this host in the registry, without a port (default: the one from which it reaches the servers)")
	flags.StringToStringVar(&f.Meta, "node-meta", nil, "metadata of this host, as KEY=VALUE,...")
	flags.StringVar(&f.DataDir, "data-dir", "",
		"directory for the registrations and their tokens (default: ./host-NAME)")
	flags.StringVar(&f.configDir, "config-dir", "", "directory with Consul's service definitions, in JSON or HCL")
	flags.BoolVar(&f.scripts, "enable-local-script-checks", false, "run the script checks of the definition files")
	cli.DurationVar(flags, &f.RemoveAfter, "remove-after", 72*time.Hour,
		"time after which the servers remove this host if it is down; 0 = never")
	flags.BoolVar(&f.leaveOnStop, "leave-on-stop", false,
		"at SIGTERM or SIGINT, leave the registry and end the sessions of this host")
	f.registerListeners(flags)
	flags.StringVar(&f.tokenFile, "token-file", "",
		"file with the agent's token, which needs hosts: {NAME: write}, nodes: {NAME: write} or a node identity")
	flags.StringVar(&f.defaultTokenFile, "default-token-file", "",
		"file with the token for requests and definitions that have none")
	flags.BoolVar(&f.withoutTokens, "without-tokens", false,
		"let the API listen beyond loopback although the cluster requires no tokens")
	f.secure.Register(flags)
	flags.StringVar(&f.log.Level, "log-level", "info", "trace, debug, info, warn or error")
	flags.StringVar(&f.log.Format, "log-format", "text", "text or json")
	flags.BoolVar(&f.checkOnly, "check", false, "check the flags and their files, and exit; the agent may be running")
	flags.SortFlags = false
	cmd.AddCommand(hostImportCommand())
	return cmd
}

func (f *hostFlags) run(ctx context.Context, p program, output logOutput) error {
	f.Logger = output.logger(f.log)
	settings, err := f.settings()
	if err := cmp.Or(f.complete(), f.completeListeners(), f.checkExposure(), err); err != nil {
		return &cli.ExitError{Code: exitUsage, Err: err}
	}
	if f.checkOnly {
		return hostagent.Check(f.Config, settings)
	}
	f.Network.Addresses = net.InterfaceAddrs
	if f.Address == "" {
		f.Network.Choose = func(ctx context.Context) (string, error) {
			return f.chooseAddress(ctx, net.DefaultResolver)
		}
		f.Address, err = f.Network.Choose(ctx)
		if err != nil {
			return fmt.Errorf("finding the address of this host: %w: correct --servers, or set --advertise-addr", err)
		}
		if net.ParseIP(f.Address).IsLoopback() {
			f.Logger.Warn("the services of this host get a loopback address, which other hosts cannot reach: "+
				"set --advertise-addr", "address", f.Address)
		}
	}
	if err := f.listen(ctx); err != nil {
		return err
	}
	limitHeap(f.Logger)
	if os.Getenv("GOMAXPROCS") == "" && runtime.GOMAXPROCS(0) > hostProcessors {
		runtime.GOMAXPROCS(hostProcessors)
	}
	f.Metrics = prometheus.NewRegistry()
	f.Metrics.MustRegister(
		collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}),
		output.metric(),
	)
	f.Version, f.Revision = programVersion(), revision()
	// A forwarded request has a second connection. The checks and the file need descriptors, too.
	f.API.MaxConnections = min(fair.MaxConnections()/2, hostConnections)
	defaults := config.Default().DNS
	f.DNS.MaxUDPSize, f.DNS.MaxPublicUDPSize = defaults.MaxUDPSize, defaults.MaxPublicUDPSize
	f.ReadSettings = f.settings
	agent, err := hostagent.Start(f.Config, settings)
	if err != nil {
		return err
	}
	f.Logger.Info("serving", "http", addressesOf(f.HTTP), "https", addressesOf(f.HTTPS),
		"dns", strings.Join(f.DNS.Addrs, ","), "data_dir", f.DataDir)
	notifyReady(f.Logger)
	if p.started != nil {
		p.started(addressesOf(slices.Concat(f.HTTP, f.HTTPS)))
	}
	err = f.wait(ctx, agent, p.signals)
	if err == nil && f.leaveOnStop {
		_ = agent.Leave() // it logs a failure, after which the lease expires
	}
	ctx, cancel := context.WithTimeout(context.Background(), hostStopTimeout)
	defer cancel()
	err = errors.Join(err, agent.Close(ctx))
	select {
	case <-agent.Left():
		if err != nil {
			f.Logger.Error("stopping after the leave failed", "error", err)
		}
		return nil // systemd restarts an agent that fails, which would bring the host back
	default:
		return err
	}
}

// wait handles signals until the agent must stop.
func (f *hostFlags) wait(ctx context.Context, agent *hostagent.Agent, signals <-chan os.Signal) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case err := <-agent.Failed():
			return err
		case <-agent.Left():
			return nil
		case sig := <-signals:
			if sig != syscall.SIGHUP {
				f.Logger.Info("stopping", "signal", sig.String())
				return nil
			}
		}
		_, _ = agent.Reload(ctx) // it logs its result
	}
}

// complete checks the flags and fills in the defaults that need no network.
func (f *hostFlags) complete() (err error) {
	switch {
	case len(f.Servers.Addresses) == 0:
		return errors.New("--servers is missing: name the API addresses of the servers")
	case hclog.LevelFromString(f.log.Level) == hclog.NoLevel, f.log.Format != "text" && f.log.Format != "json":
		return errors.New("--log-level or --log-format is unknown: see --help")
	case net.ParseIP(f.Address).IsUnspecified(), net.ParseIP(f.Address) == nil && strings.ContainsAny(f.Address, ":/ "):
		return errors.New("--advertise-addr must be an IP address or a name that other hosts can reach, without a port")
	case strings.ContainsAny(f.Name, "/ "):
		return errors.New("--node-name has a slash or a space")
	}
	for key, value := range f.Meta {
		if _, err := setting.Name.Clean(key + "=" + value); err != nil {
			return fmt.Errorf("--node-meta: %q has a space, a quote or a line break at one end: remove it", key)
		}
	}
	f.Servers.TLS, err = f.secure.Config()
	if err != nil {
		return err
	}
	f.Servers.CAFile = clientenv.CAFile(f.secure.CACert)
	f.ClientCertFile = clientenv.ClientCertFile(f.secure.ClientCert)
	if _, err := apicall.New(f.Servers); err != nil {
		return fmt.Errorf("--servers: %w", err)
	}
	// The agents of a fleet have the same list, and each begins with its first server.
	rand.Shuffle(len(f.Servers.Addresses), func(i, j int) {
		f.Servers.Addresses[i], f.Servers.Addresses[j] = f.Servers.Addresses[j], f.Servers.Addresses[i]
	})
	if f.Name == "" {
		f.Name, err = os.Hostname()
		if err != nil {
			return fmt.Errorf("reading the host name: %w: set --node-name", err)
		}
	}
	f.DataDir = cmp.Or(f.DataDir, "host-"+url.PathEscape(strings.ToLower(f.Name)))
	return nil
}

// checkExposure refuses to open a cluster without tokens to other machines, unless the operator has
// chosen that. The servers may be down, so the agent's own token is the sign that they require any.
func (f *hostFlags) checkExposure() error {
	if f.tokenFile != "" || f.withoutTokens {
		return nil
	}
	for _, addr := range slices.Concat(f.httpAddrs, f.httpsAddrs) {
		if host, _, _ := net.SplitHostPort(addr); !config.Loopback(host) {
			return fmt.Errorf("other machines could read and delete everything through %s: "+
				"require tokens on the servers and set --token-file, "+
				"or set --without-tokens if you trust everything that reaches this address", addr)
		}
	}
	return nil
}

// settings reads the token files and the definition files.
func (f *hostFlags) settings() (s hostagent.Settings, err error) {
	s.AgentFile, s.DefaultFile = f.tokenFile, f.defaultTokenFile
	s.Tokens.Agent, err = readToken("--token-file", f.tokenFile)
	if err != nil {
		return s, err
	}
	s.Tokens.Default, err = readToken("--default-token-file", f.defaultTokenFile)
	if err != nil {
		return s, err
	}
	s.Definitions, err = v1.LoadDefinitions(f.configDir, f.scripts)
	if err != nil {
		return s, err
	}
	s.Definitions.Hints = slices.DeleteFunc(s.Definitions.Hints, f.satisfiesHint)
	return s, nil
}

var flagInHint = regexp.MustCompile(` --([a-z-]+)`)

// satisfiesHint reports whether a hint asks for flags that are all set already. Such hints are
// dropped, because they would hide those that still need action.
func (f *hostFlags) satisfiesHint(hint string) bool {
	matches := flagInHint.FindAllStringSubmatch(hint, -1)
	for _, match := range matches {
		if !f.isSet(match[1]) {
			return false
		}
	}
	return len(matches) > 0
}

// readToken returns the secret in the file of a flag; "" if the flag is not set.
func readToken(flag, path string) (string, error) {
	if path == "" {
		return "", nil
	}
	secret, err := clientenv.ReadSecret(clientenv.Flag(flag, path))
	if err != nil {
		return "", secretfile.Explain(err)
	}
	if err := secretfile.Check(path); err != nil {
		return "", fmt.Errorf("%s: %w", flag, err)
	}
	return secret, nil
}

// chooseAddress returns the address of the host. It also asks the recursors for the names of the
// servers, because the system's resolver may be this agent, which does not answer yet.
func (f *hostFlags) chooseAddress(ctx context.Context, system *net.Resolver) (string, error) {
	address, err := addressTowards(ctx, f.Servers, system)
	if err == nil {
		return address, nil
	}
	for _, recursor := range f.DNS.Recursors {
		if address, err := addressTowards(ctx, f.Servers, resolverAt(recursor)); err == nil {
			return address, nil
		}
	}
	return "", err
}

// resolverAt returns a resolver that asks one DNS server.
func resolverAt(addr string) *net.Resolver {
	dial := func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, addr)
	}
	return &net.Resolver{PreferGo: true, Dial: dial}
}

// addressTowards returns the address from which this machine reaches a server. It sends nothing to
// the servers. A loopback address is the last choice: /etc/hosts often has one for the name of the
// machine, which may be that of a server.
func addressTowards(ctx context.Context, servers apicall.Config, resolver *net.Resolver) (string, error) {
	c, err := apicall.New(servers)
	if err != nil {
		return "", err
	}
	dialer := net.Dialer{Timeout: 5 * time.Second, Resolver: resolver}
	var local net.IP
	var failure error
	for _, address := range slices.Sorted(slices.Values(c.Addresses())) {
		u, _ := url.Parse(address) // the client has parsed it
		conn, err := dialer.DialContext(ctx, "udp", net.JoinHostPort(u.Hostname(), apicall.DefaultPort))
		if err != nil {
			failure = err
			continue
		}
		local = conn.LocalAddr().(*net.UDPAddr).IP
		_ = conn.Close()
		if !local.IsLoopback() {
			return local.String(), nil
		}
	}
	if failure != nil {
		return "", failure
	}
	return local.String(), nil
}
