package cli

import (
	"fmt"

	"github.com/spf13/cobra"
)

// writeFlow is the course of every command that writes many keys: plan, confirm, write and report.
// R is the result of a write, and also of its dry run, which is the plan.
type writeFlow[R any] struct {
	// name begins the errors, such as "kv apply".
	name        string
	dryRun, yes bool
	// alwaysPlans makes the plan even if the command does not ask.
	alwaysPlans bool

	// send calls the node. An interrupt ends the command's context meanwhile.
	send func(dryRun bool) (R, error)
	// review gets the plan, and binds the next send to it. It returns the text above the prompt, or
	// "" if there is nothing to write. The plan is then the result.
	review func(plan R, asks bool) (question string, err error)
	// resume returns the flags with which the command finishes a failed write. It returns false if
	// the write has not begun.
	resume func(R) (flags string, begun bool)
	// report prints the result, and returns the command's error.
	report func(R) error
}

// run asks only on a terminal. The error of an interrupted write says how to continue.
func (w writeFlow[R]) run(cmd *cobra.Command) error {
	asks := !w.dryRun && !w.yes && interactive(cmd)
	if asks || w.alwaysPlans {
		plan, err := w.call(cmd, true)
		if err != nil {
			return err
		}
		question, err := w.review(plan, asks)
		switch {
		case err != nil:
			return err
		case question == "" || w.dryRun:
			return w.report(plan)
		case asks:
			fmt.Fprintln(cmd.ErrOrStderr(), question)
			if err := Confirm(cmd, cmd.ErrOrStderr()); err != nil {
				return err
			}
		}
	}
	result, err := w.call(cmd, w.dryRun)
	if err != nil {
		return err
	}
	return w.report(result)
}

func (w writeFlow[R]) call(cmd *cobra.Command, dryRun bool) (R, error) {
	defer interruptible(cmd)()
	result, err := w.send(dryRun)
	if flags, begun := w.resume(result); begun && !dryRun && mayHaveWritten(err) {
		return result, unfinished(cmd, w.name, err, flags)
	}
	return result, exceptWithheld(err)
}
