package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/neogan74/konsul/client/clientenv"
)

// execGrace is the time from SIGTERM to SIGKILL for the command of --exec.
const execGrace = 5 * time.Second

// credentialVars are the variables that the command of --exec does not get. A service that it
// starts would otherwise inherit them.
var credentialVars = []string{
	clientenv.TokenVar, clientenv.TokenFileVar, clientenv.LoginRuleVar, clientenv.JWTFileVar,
	clientenv.ClientCertVar, clientenv.ClientKeyVar,
}

// runCommand runs the command of --exec. Its errors omit the command, which may have a secret.
func (p *pullCommand) runCommand(cmd *cobra.Command) error {
	ctx, cancel := context.WithTimeout(cmd.Context(), p.execTimeout)
	defer cancel()
	shell, killAll := shellCommand(ctx, p.exec)
	shell.WaitDelay = execGrace
	shell.Env = slices.DeleteFunc(os.Environ(), func(variable string) bool {
		name, _, _ := strings.Cut(variable, "=")
		return slices.Contains(credentialVars, name)
	})
	shell.Stdout = unescaped(cmd.OutOrStdout())
	shell.Stderr = unescaped(cmd.ErrOrStderr())
	if p.json {
		shell.Stdout = shell.Stderr
	}
	err := shell.Run()
	switch {
	case err == nil, errors.Is(err, exec.ErrWaitDelay): // the command may start a service
		return nil
	case ctx.Err() == nil:
		return fmt.Errorf("the command of --exec has failed: %w", err)
	}
	killAll()
	if cmd.Context().Err() != nil {
		return errors.New("the command of --exec was interrupted; the next pull runs it again")
	}
	return fmt.Errorf("the command of --exec was stopped after %v; --exec-timeout allows more time", p.execTimeout)
}
