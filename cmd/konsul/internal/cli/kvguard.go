package cli

import (
	"errors"
	"fmt"
	"os"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/neogan74/konsul/client"
)

const guardHelp = "in a command that konsul lock runs: write only while that lock is held, else exit with 125"

// commitOp runs one operation as a transaction. If guarded is set, it runs only while the lock in
// the environment is held.
func commitOp(cmd *cobra.Command, c *client.Client, op client.Op, guarded bool) (client.OpResult, error) {
	txn := c.Txn().Then(op)
	lockKey := os.Getenv(envLockKey)
	if guarded {
		token, err := strconv.ParseUint(os.Getenv(envLockIndex), 10, 64)
		if err != nil || token == 0 || lockKey == "" { // 0 would match a lock without a holder
			return client.OpResult{}, usage(cmd, "--guard needs %s and %s: run this command under `konsul lock`", envLockKey, envLockIndex)
		}
		txn.If(client.CompareLockIndex(lockKey, "=", token))
	}
	result, err := txn.Commit(cmd.Context())
	if refusal, ok := errors.AsType[*client.Error](err); ok {
		refusal.Op = -1 // the user has not written a transaction
	}
	switch {
	case err != nil:
		return client.OpResult{}, err
	case !result.Succeeded:
		lost := fmt.Errorf("nothing was written: the lock %s was lost; stop the work, and acquire the lock again", readable([]byte(lockKey)))
		return client.OpResult{}, &ExitError{Code: exitLockLost, Err: lost}
	case len(result.Results) != 1:
		return client.OpResult{}, fmt.Errorf("the response has %d results for one operation", len(result.Results))
	}
	return result.Results[0], nil
}

// withCAS adds the condition of the flag --cas, if it is given.
func withCAS(cmd *cobra.Command, op client.Op, cas uint64) client.Op {
	if cmd.Flags().Changed("cas") {
		return op.WithCAS(cas)
	}
	return op
}
