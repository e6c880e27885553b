package cli

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/client/clientenv"
)

// Helpers for subcommands that another package adds to a command of this package.

// Connect returns a client for the flags --http-addr, --token-file and --timeout of a command, and
// the timeout. Invalid flags are usage errors.
func Connect(cmd *cobra.Command) (*client.Client, time.Duration, error) {
	var c connection
	own := pflag.NewFlagSet("", pflag.ContinueOnError)
	c.registerOn(own, defaultTimeout)
	own.VisitAll(func(f *pflag.Flag) { _ = f.Value.Set(cmd.Flag(f.Name).Value.String()) }) // it was valid for cmd
	if addresses, err := clientenv.Addresses(c.addr); err == nil && len(addresses) == 0 {
		return nil, 0, usage(cmd, "--http-addr is required")
	}
	made, err := c.client(cmd)
	return made, c.timeout, err
}

// ConnectionFlags returns the flags for the address, the token and the timeout that cmd was given.
func ConnectionFlags(cmd *cobra.Command) (given []*pflag.Flag) {
	known := pflag.NewFlagSet("", pflag.ContinueOnError)
	new(connection).registerOn(known, 0)
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if f.Changed && known.Lookup(f.Name) != nil {
			given = append(given, f)
		}
	})
	return given
}

// Usage returns an error with the exit code for wrong usage.
func Usage(cmd *cobra.Command, format string, values ...any) error {
	return usage(cmd, format, values...)
}

// Explain turns an error of the client into one line: what failed, why, and what to do next.
func Explain(what string, err error) error { return explain(what, err) }

// PrintJSON prints the document for --json on one line.
func PrintJSON(cmd *cobra.Command, v any) error { return printJSON(cmd.OutOrStdout(), v) }

// Confirm asks on the terminal whether to continue. The caller has described the action on out. It
// returns an error if the user does not type yes or there is no terminal.
func Confirm(cmd *cobra.Command, out io.Writer) error {
	stdin, err := keyboard(cmd)
	if err != nil {
		return err
	}
	fmt.Fprint(out, "Continue? Type yes: ")
	input, err := bufio.NewReader(stdin).ReadString('\n')
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	if strings.TrimSpace(input) != "yes" {
		return &ExitError{Code: exitFailed, Err: errors.New("aborted; use --yes to skip the prompt")}
	}
	return nil
}

// keyboard returns the terminal for prompts.
func keyboard(cmd *cobra.Command) (*os.File, error) {
	stdin, isFile := cmd.InOrStdin().(*os.File)
	if !isFile || !IsTerminal(stdin) {
		return nil, usage(cmd,
			"cannot ask for confirmation, because standard input is not a terminal: add --yes to confirm")
	}
	return stdin, nil
}

// interactive reports whether there is a terminal for prompts.
func interactive(cmd *cobra.Command) bool {
	_, err := keyboard(cmd)
	return err == nil
}
