package cli

import (
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/client/wire"
)

// secretFlag adds the flag for the file of a new secret.
func secretFlag(cmd *cobra.Command, out *string) {
	cmd.Flags().StringVar(out, "out",
		"-", "write the secret to this file, readable by its owner only; - is standard output")
}

// issue makes a token and writes its secret to out. The file is created before the token, so that a
// wrong path fails before there is a secret to lose.
func (f *kvFlags) issue(cmd *cobra.Command, out string, create func() (client.Token, error)) error {
	if err := notEmpty(cmd, "out"); err != nil {
		return err
	}
	if out == "-" {
		token, err := create()
		if err != nil {
			return err
		}
		return f.showSecret(cmd, token)
	}
	if info, err := os.Lstat(out); err == nil && !info.Mode().IsRegular() {
		return fmt.Errorf("%s exists and is not a regular file: choose another name", out)
	}
	defer interruptible(cmd)()
	var token client.Token
	_, err := writeTo(cmd, out, true, func(w io.Writer) (n int64, err error) {
		token, err = create()
		if err != nil {
			return 0, err
		}
		written, err := fmt.Fprintln(w, token.Secret)
		return int64(written), err
	})
	if err != nil && token.ID != "" {
		return fmt.Errorf("token %s exists, but its secret could not be written to %s: %w; "+
			"`konsul acl token rotate %s` makes another secret and ends the sessions of its name; "+
			"`konsul acl bootstrap --help` says what to do if there is no other management token",
			token.ID, out, err, wire.ShellOperand(token.ID))
	}
	if err != nil {
		return err
	}
	token.Secret = ""
	text := fmt.Sprintf("The secret of token %s (%s) is in %s.", token.ID, readable([]byte(token.Name)), out)
	return f.done(cmd, token, text)
}

// showSecret prints the secret on standard output and all else on standard error, so that a program
// can read the output.
func (f *kvFlags) showSecret(cmd *cobra.Command, token client.Token) error {
	if f.json {
		return printJSON(cmd.OutOrStdout(), token)
	}
	fmt.Fprintf(cmd.ErrOrStderr(), "This is the secret of token %s (%s). It is not shown again.\n",
		token.ID, strings.Join(token.Policies, ", "))
	_, err := fmt.Fprintln(cmd.OutOrStdout(), token.Secret)
	return err
}
