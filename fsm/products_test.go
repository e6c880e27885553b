package fsm_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/fsm/command"
	. "github.com/neogan74/konsul/fsm/fsmtest"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

// These tests apply entries whose cost would be the product of two limits, such as the number of
// operations and the size of a value.

func TestAnEntryReadsNoLargeValueThatItDoesNotNeed(t *testing.T) {
	const keys = 8
	each := func(op func(key string) *command.Op) (ops []*command.Op) {
		for i := range keys {
			ops = append(ops, op(fmt.Sprintf("large/%04d", i)))
		}
		return ops
	}
	compares := new(command.Txn)
	for _, op := range each(Delete) {
		compares.Compare = append(compares.Compare, Guard(string(op.Key), 1))
		compares.Compare[len(compares.Compare)-1].Operator = command.Compare_NOT_EQUAL
	}
	for name, message := range map[string]proto.Message{
		"deletions":       txnOf(each(Delete)...),
		"prefixes":        txnOf(each(DeletePrefix)...),
		"puts":            txnOf(each(func(key string) *command.Op { return Set(key, "small") })...),
		"compares":        compares,
		"end of session":  &command.SessionDestroy{Id: "s"},
		"session expires": &command.Tick{},
	} {
		bubble.Serial(t, func(t *testing.T) {
			m := Open(t, mvcc.Options{InMemory: true, History: mvcc.History{Off: true}})
			m.Do(Raise())
			behavior := command.SessionCreate_DELETE
			holdLarge(m, &command.SessionCreate{Id: "s", Ttl: int64(time.Minute), Behavior: behavior}, keys)
			m.Txn(Set("a/1", ""), Set("a/2", ""), Set("a/3", ""))
			m.Txn(DeletePrefix("a/")) // empties the cache of records
			l := m.Entry(Command{Type: command.TypeOf(message), Message: message, Stamp: int64(time.Hour)})

			synctest.Wait()
			allocated := testkit.Allocated(func() {
				require.True(t, m.Apply(l).(*command.Result).Succeeded, name)
				synctest.Wait()
			})
			require.Less(t, allocated, command.MaxValueLen, name)
		})
	}
}

// A deleted prefix leaves the count of a session's keys too high, so each of these acquisitions
// counts them again.
func TestATransactionCountsAFullSessionOnlyAFewTimes(t *testing.T) {
	t.Parallel()
	m := New(t)
	session(m, 1, &command.SessionCreate{Id: "s"})
	var ops []*command.Op
	for i := range command.MaxSessionKeys {
		ops = append(ops, acquire(fmt.Sprintf("k/%04d", i), "s"))
		if len(ops) == command.MaxOps {
			m.Txn(ops...)
			ops = nil
		}
	}
	swap := func(times int) *command.Result {
		var ops []*command.Op
		for range times {
			ops = append(ops, DeletePrefix("k/0000"), acquire("k/0000", "s"))
		}
		return m.Txn(ops...)
	}
	require.Equal(t, command.Result_OK, swap(10).Code, "in format 6")
	m.Do(Raise())
	require.Equal(t, command.Result_OK, swap(8).Code)
	res := refusedWith(t, swap(command.MaxOps/2), command.Result_RESULT_TOO_LARGE)
	require.EqualValues(t, 2*8+1, res.FailedOp)
}
