package fsm

import (
	"bytes"
	"strconv"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// maxIntegerLen is the length of the longest value that counts as an integer, so that an addition
// never reads a large value. It is a constant of the format.
const maxIntegerLen = 64

// kvAdd adds to the decimal integer in a key. A missing key counts as 0. The key keeps its flags,
// its lock and its deadline. The operation's TTL applies only to a key without a deadline, so the
// window of a rate limit ends although additions continue.
func kvAdd(tx *entryTx, op *command.Op, out *command.OpResult) (*command.Result, error) {
	stored := keys.KVKey(op.Key)
	kv, length, err := readHead(tx, stored)
	if err != nil {
		return nil, err
	}
	switch {
	case !casHolds(op.Cas, kv):
		return refused(command.Result_CAS_CONFLICT)
	case kv == nil:
		kv = &record.KV{CreateIndex: tx.Index(), Value: []byte("0")}
	case length > maxIntegerLen:
		return refused(command.Result_NOT_INTEGER)
	default:
		kv, err = readKV(tx, stored)
		if err != nil {
			return nil, err
		}
	}
	n, ok := parseInteger(kv.Value)
	if !ok {
		return refused(command.Result_NOT_INTEGER)
	}
	sum := n + op.Delta
	overflows := (op.Delta > 0 && sum < n) || (op.Delta < 0 && sum > n)
	if overflows {
		return refused(command.Result_OVERFLOW)
	}
	if kv.Deadline == 0 {
		if err := kvSetTTL(tx, stored, kv, op.Ttl); err != nil {
			return nil, err
		}
	}
	kv.Value = strconv.AppendInt(nil, sum, 10)
	out.Sum = sum
	return nil, kvStore(tx, stored, kv, out)
}

// parseInteger ignores white space around the integer, such as the line break that echo writes. It
// lists the characters, because those of bytes.TrimSpace may change with the version of Go.
func parseInteger(value []byte) (n int64, ok bool) {
	n, err := strconv.ParseInt(string(bytes.Trim(value, " \t\r\n")), 10, 64)
	return n, err == nil
}
