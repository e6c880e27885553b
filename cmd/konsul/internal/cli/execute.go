package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/cmd/konsul/internal/cli/guard"
)

// Execute runs a prepared root command with these arguments, writes its error to the
// root's standard error and returns the exit status.
func Execute(ctx context.Context, root *cobra.Command, args []string) int {
	if status, is := guard.RunGuardian(args); is {
		return status
	}
	stdout, flushStdout := escapeOnTerminal(root.OutOrStdout())
	defer flushStdout()
	stderr, flushStderr := escapeOnTerminal(root.ErrOrStderr())
	defer flushStderr()
	root.SetOut(stdout)
	root.SetErr(stderr)
	root.SetArgs(args)
	err := withMessageAdvice(root.ExecuteContextC(ctx))
	if err == nil {
		return 0
	}
	if exit, ok := errors.AsType[*ExitError](err); ok && exit.Err == nil {
		return exit.Code
	}
	err = unknownCommand(root, args, err)
	report(root.ErrOrStderr(), err, wantsJSON(args))
	return ExitCode(err)
}

// wantsJSON reads the raw arguments, because the flags may not have been parsed.
func wantsJSON(args []string) bool {
	if i := slices.Index(args, "--"); i >= 0 {
		args = args[:i]
	}
	return slices.Contains(args, "--json") || slices.Contains(args, "--json=true")
}

// Report writes an error as Execute does on a terminal.
func Report(w io.Writer, err error) { report(&escapingWriter{terminal: w}, err, false) }

// report writes an error as text, or as one line of JSON in the form of the HTTP API.
func report(w io.Writer, err error, asJSON bool) {
	if asJSON {
		// An error of standard error cannot be reported.
		_ = printJSON(w, struct {
			Error string `json:"error"`
			Code  string `json:"code"`
		}{err.Error(), errorCode(err)})
		return
	}
	for line := range strings.SplitSeq(err.Error(), "\n") {
		fmt.Fprintln(w, "konsul:", line)
	}
}

// errorCode returns the API's code, or "usage" or "failed" if there was no response with a code.
func errorCode(err error) string {
	var apiErr *client.Error
	switch {
	case errors.As(err, &apiErr) && apiErr.Code != "":
		return apiErr.Code
	case isTooLarge(err): // as from a node
		return "too_large"
	case ExitCode(err) == exitUsage:
		return "usage"
	}
	return "failed"
}
