package cli

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/client/clientenv"
)

// retryTimeout is how long a command retries a request that was not applied. An election takes
// seconds. A command waits for an overloaded node until --timeout instead.
const retryTimeout = 10 * time.Second

// The defaults of --timeout. They are longer than a node's own timeouts; the second is for
// operations on members and data.
const (
	defaultTimeout = 30 * time.Second
	adminTimeout   = 90 * time.Second
)

// lookupTimeout bounds the wait for the addresses of names before a command begins.
const lookupTimeout = 3 * time.Second

// lookupHost resolves the names in --http-addr. Tests replace it.
var lookupHost = net.DefaultResolver.LookupHost

// Commands returns the client's commands, to be added to the root. node may be nil.
func Commands(version string, node LocalNode) []*cobra.Command {
	return []*cobra.Command{
		kvCommand(node), txnCommand(), serviceCommand(), sessionCommand(), lockCommand(), exportCommand(),
		importCommand(),
		clusterCommand(), debugCommand(), benchCommand(),
		keygenCommand(), tlsCommand(), versionCommand(version), completionCommand(),
		hostCommand(),
	}
}

// Prepare makes a root command return usage errors like this package: Execute returns them without
// printing, and each error points to the command's help. It also cleans the flags of all commands.
func Prepare(root *cobra.Command) {
	root.SilenceErrors, root.SilenceUsage = true, true
	root.SetFlagErrorFunc(flagError)
	root.PersistentPreRunE = cleanFlags
}

// connection has the flags for the address, the token and the timeout.
type connection struct {
	addr       string
	tokenFlags clientenv.TokenFlags
	noToken    bool // the command needs no token
	secure     Secure
	timeout    time.Duration
	// token is kept for the further clients of a command, because its file may be a pipe.
	token clientenv.Credentials
	// onOutage, if not nil, makes the client retry even if no node accepts a connection. It gets
	// the errors of the attempts.
	onOutage func(error)
}

// register adds the flags that all client commands have, to cmd and those below it.
// timeout is the default of --timeout.
func (c *connection) register(cmd *cobra.Command, timeout time.Duration) {
	c.registerOn(cmd.PersistentFlags(), timeout)
	cmd.SetFlagErrorFunc(flagError)
	cmd.SilenceErrors, cmd.SilenceUsage = true, true
}

func (c *connection) registerOn(flags *pflag.FlagSet, timeout time.Duration) {
	flags.StringVar(&c.addr, "http-addr", "",
		"API address (a host alone means port "+client.DefaultPort+"; a URL may have a path), "+
			"or several separated by commas for fail-over ["+clientenv.AddrVar+"] (default "+client.DefaultAddress+")")
	flags.StringVar(&c.tokenFlags.TokenFile, "token-file", "",
		"file with the secret of a token, for nodes that need one ["+clientenv.TokenFileVar+
			"] (default: the secret in "+clientenv.TokenVar+")")
	flags.StringVar(&c.tokenFlags.LoginRule, "login-rule", "",
		"log in with this rule and --jwt-file, instead of a stored token ["+clientenv.LoginRuleVar+"]")
	flags.StringVar(&c.tokenFlags.JWTFile, "jwt-file", "",
		"file with the JWT for --login-rule ["+clientenv.JWTFileVar+"]")
	c.secure.Register(flags)
	DurationVar(flags, &c.timeout, "timeout", timeout, "how long to wait for a response")
}

// config returns the client's configuration from flags, environment and defaults, in this order of
// precedence.
func (c *connection) config() (cfg client.Config, err error) {
	cfg = client.Config{FailFast: true, RetryTimeout: min(retryTimeout, c.timeout), LookupHost: lookupHost}
	cfg.OverloadTimeout = c.timeout
	// With an idempotency key a write can be repeated if its node fails. A single address needs
	// one, too: it may belong to a load balancer, which may repeat a write by itself.
	cfg.AutoIdempotency = true
	cfg.Addresses, err = clientenv.Addresses(c.addr)
	if err != nil {
		return cfg, err
	}
	cfg.Author, err = StatedName()
	if err != nil {
		return cfg, err
	}
	if !c.noToken && c.token.Token == "" {
		c.token, err = clientenv.Token(c.tokenFlags)
		if err != nil {
			return cfg, err
		}
	}
	cfg.Token, cfg.TokenFile = c.token.Token, c.token.TokenFile
	cfg.LoginRule, cfg.JWTFile = c.token.LoginRule, c.token.JWTFile
	cfg.CAFile = clientenv.CAFile(c.secure.CACert)
	cfg.TLS, err = c.secure.Config()
	return c.forNodes(cfg, len(cfg.Addresses)), err
}

// forNodes returns cfg with the settings that depend on the number of nodes.
func (c *connection) forNodes(cfg client.Config, nodes int) client.Config {
	// Leave time for the next node if one hangs. A single address may be that of a load balancer,
	// so it gets a second attempt, unless the command or the user expects a slow response.
	if c.timeout <= defaultTimeout {
		nodes = max(nodes, 2)
	}
	share := c.timeout / time.Duration(max(nodes, 1))
	cfg.Timeout = min(c.timeout, max(share, client.DefaultTimeout))
	return cfg
}

// client returns the client of a command. An invalid address is a usage error.
func (c *connection) client(cmd *cobra.Command) (*client.Client, error) {
	if c.timeout <= 0 {
		return nil, usage(cmd, "--timeout %v: it must be more than 0", c.timeout)
	}
	cfg, err := c.config()
	if err != nil {
		return nil, usage(cmd, "%w", err)
	}
	cfg.OnRetry = retryReporter(cmd.ErrOrStderr())
	if c.onOutage != nil {
		cfg.FailFast = false
		cfg.OnRetry = c.onOutage
	}
	made, err := client.New(cfg)
	if err != nil {
		return nil, usage(cmd, "%w", err)
	}
	c.fitMessage(cmd, made)
	ctx, cancel := context.WithTimeout(cmd.Context(), min(lookupTimeout, c.timeout))
	defer cancel()
	if nodes := len(made.Cluster().Nodes(ctx)); nodes > len(made.Addresses()) {
		return client.New(c.forNodes(cfg, nodes))
	}
	return made, nil
}

// quietClient returns a client for completions. It reports no retries and waits for no lookup.
func (c *connection) quietClient() (*client.Client, error) {
	cfg, err := c.config()
	if err != nil {
		return nil, err
	}
	return client.New(cfg)
}

// group returns a command that only has subcommands.
func group(use, short, long string, subs ...*cobra.Command) *cobra.Command {
	cmd := &cobra.Command{Use: use, Short: short, Long: long}
	cmd.AddCommand(subs...)
	var names []string
	for _, sub := range subs {
		names = append(names, sub.Name())
	}
	// Without RunE cobra would print the help and exit with 0 for an unknown subcommand.
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		for _, sub := range cmd.Commands() { // other packages add commands, too
			if !slices.Contains(names, sub.Name()) {
				names = append(names, sub.Name())
			}
		}
		choice := strings.Join(names, ", ")
		if len(args) == 0 {
			return usage(cmd, "a subcommand is required: one of %s", choice)
		}
		if here := commandHints[cmd.Name()+" "+strings.ToLower(args[0])]; here != "" {
			return usage(cmd, "unknown command %q, did you mean `%s %s`?", args[0], cmd.Root().Name(), here)
		}
		if near := nearestCommand(cmd, args[0]); near != "" {
			return usage(cmd, "unknown command %q, did you mean %q?", args[0], near)
		}
		return usage(cmd, "unknown command %q; the commands are %s", args[0], choice)
	}
	cmd.Args = cobra.ArbitraryArgs
	cmd.SuggestionsMinimumDistance = 2
	return cmd
}

// args checks the number of arguments; names are their names in the usage line.
func args(least, most int) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		switch {
		case len(args) < least:
			return usage(cmd, "an argument is missing: %s", cmd.UseLine())
		case len(args) > most:
			return usage(cmd, "too many arguments: %s", cmd.UseLine())
		}
		return nil
	}
}

// ExitError is a failure with an exit code. Without Err nothing is printed: the code is that of a
// program that `konsul lock` ran.
type ExitError struct {
	Code int
	Err  error
}

func (e *ExitError) Error() string {
	if e.Err == nil {
		return fmt.Sprintf("exit status %d", e.Code)
	}
	return e.Err.Error()
}
func (e *ExitError) Unwrap() error { return e.Err }

// The exit codes.
const (
	exitFailed   = 1
	exitUsage    = 2
	exitNotFound = 3
	exitDiffers  = 4 // kv apply --dry-run
)

// ExitCode returns the exit code for the error of Execute. An error that is not an ExitError comes
// from cobra (an unknown command) and means wrong usage.
func ExitCode(err error) int {
	var exit *ExitError
	switch {
	case err == nil:
		return 0
	case errors.As(err, &exit):
		return exit.Code
	}
	return exitUsage
}

// usage returns an error with the exit code for wrong usage.
func usage(cmd *cobra.Command, format string, values ...any) error {
	err := fmt.Errorf(format, values...)
	return &ExitError{Code: exitUsage, Err: fmt.Errorf("%w (see %s --help)", err, cmd.CommandPath())}
}
