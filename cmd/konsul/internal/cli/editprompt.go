package cli

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
)

// The answers that do not write an edit.
var (
	errEditAgain = errors.New("the user wants to edit again")
	errDiscarded = errors.New("the edit is discarded")
	errDeclined  = errors.New("aborted")
)

// askAboutEdit is Confirm for an edit: it returns nil if the user types consent. A mistyped answer
// repeats the question, and a signal ends it.
func askAboutEdit(ctx context.Context, cmd *cobra.Command, question, consent string) error {
	outcomes := map[string]error{consent: nil, "edit": errEditAgain, "discard": errDiscarded, "no": errDeclined}
	for {
		fmt.Fprintf(cmd.ErrOrStderr(), "%s Type %s, edit or discard: ", question, consent)
		typed := make(chan string, 1)
		go func() { // a read of a terminal cannot be cancelled
			line, err := bufio.NewReader(cmd.InOrStdin()).ReadString('\n')
			if err != nil {
				line = "no"
			}
			typed <- strings.TrimSpace(line)
		}()
		select {
		case <-ctx.Done():
			fmt.Fprintln(cmd.ErrOrStderr())
			return context.Cause(ctx)
		case answer := <-typed:
			if outcome, known := outcomes[answer]; known {
				return outcome
			}
		}
	}
}
