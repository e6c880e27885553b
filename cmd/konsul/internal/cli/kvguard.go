package cli

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/client/wire"
)

const guardHelp = "under 'konsul lock': write only while the lock is held, or exit with 125"

// envLock is the lock that `konsul lock` names in the environment of its command.
type envLock struct {
	key   string
	token uint64
}

func lockFromEnv(cmd *cobra.Command) (envLock, error) {
	key := os.Getenv(envLockKey)
	token, err := strconv.ParseUint(os.Getenv(envLockIndex), 10, 64)
	if err != nil || token == 0 || key == "" { // 0 would match a lock without a holder
		return envLock{}, usage(cmd, "--guard needs %s and %s: run this command under `konsul lock`",
			envLockKey, envLockIndex)
	}
	return envLock{key: key, token: token}, nil
}

// lost returns the error for a guard that has failed.
func (l envLock) lost() error {
	err := fmt.Errorf("nothing was written: the lock %s was lost; stop the work, and acquire the lock again",
		readable([]byte(l.key)))
	return &ExitError{Code: exitLockLost, Err: err}
}

// commitDocument runs a transaction in JSON. If guarded is set, it runs only while the lock in the
// environment is held. The guard is the last comparison, so that the others keep their numbers.
func commitDocument(
	cmd *cobra.Command, c *client.Client, doc []byte, guarded bool, options ...client.WriteOption,
) (client.TxnResult, error) {
	if !guarded {
		return c.CommitJSON(cmd.Context(), doc, options...)
	}
	lock, err := lockFromEnv(cmd)
	if err != nil {
		return client.TxnResult{}, err
	}
	var txn map[string]json.RawMessage // the node validates the fields
	var compares []json.RawMessage
	err = json.Unmarshal(doc, &txn)
	if err == nil && txn["compare"] != nil {
		err = json.Unmarshal(txn["compare"], &compares)
	}
	if err != nil || txn == nil {
		return client.TxnResult{}, usage(cmd, `the transaction must be an object with the arrays "compare" and "then"`)
	}
	for field := range txn {
		if field != "compare" && field != "then" && field != "message" {
			return client.TxnResult{}, usage(cmd,
				`--guard excludes the field %q: only "then" runs under the lock`, field)
		}
	}
	guard, err := json.Marshal(wire.Compare{
		EncodedKey: wire.KeyOf([]byte(lock.key)),
		Target:     "lock_index",
		Op:         "=",
		Value:      json.RawMessage(number(lock.token)),
	})
	if err != nil {
		return client.TxnResult{}, err
	}
	position := len(compares)
	txn["compare"], err = json.Marshal(append(compares, guard))
	if err != nil {
		return client.TxnResult{}, err
	}
	doc, err = json.Marshal(txn)
	if err != nil {
		return client.TxnResult{}, err
	}
	result, err := c.CommitJSON(cmd.Context(), doc, options...)
	if err == nil && !result.Succeeded && result.FailedCompare == position {
		return result, lock.lost()
	}
	return result, err
}

// commitOp is commitDocument for one operation.
func commitOp(
	cmd *cobra.Command, c *client.Client, op client.Op, guarded bool, options ...client.WriteOption,
) (client.OpResult, error) {
	txn := c.Txn().Then(op)
	var lock envLock
	if guarded {
		var err error
		lock, err = lockFromEnv(cmd)
		if err != nil {
			return client.OpResult{}, err
		}
		txn.If(client.CompareLockIndex(lock.key, "=", lock.token))
	}
	result, err := txn.Commit(cmd.Context(), options...)
	if refusal, ok := errors.AsType[*client.Error](err); ok {
		refusal.Op = -1 // the user has not written a transaction
	}
	switch {
	case err != nil:
		return client.OpResult{}, err
	case !result.Succeeded:
		return client.OpResult{}, lock.lost()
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
