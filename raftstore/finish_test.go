package raftstore_test

import (
	"fmt"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/raftstoretest"
)

// A command that exceeds the work limit of one entry is complete when it returns, also
// under an idempotency key.
func TestLargeCommandsAreCompleteOnReturn(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		const keys = 2*command.MaxStoredBytes/command.MaxValueLen + 2
		n := raftstoretest.New(t, 1).Nodes[0]
		apply := func(m proto.Message, idempotencyKey string) *command.Result {
			t.Helper()
			res, err := n.Store.Apply(t.Context(), raftstore.Proposal{
				Command:        m,
				By:             acl.Unrestricted("test"),
				IdempotencyKey: idempotencyKey,
			})
			if err != nil || res.Code != command.Result_OK {
				t.Fatal(res, err)
			}
			return res
		}
		apply(&command.SessionCreate{Id: "s"}, "")
		value := make([]byte, command.MaxValueLen)
		for i := range keys {
			apply(&command.Txn{
				Then: []*command.Op{{Kind: command.Op_ACQUIRE, Key: fmt.Append(nil, i), Value: value, Session: "s"}},
			}, "")
		}
		before := n.Store.Raft().LastIndex()
		res := apply(&command.SessionDestroy{Id: "s"}, "once")
		if entries := n.Store.Raft().LastIndex() - before; res.More || entries < 3 {
			t.Fatalf("%v, after %d entries", res, entries)
		}
		apply(&command.SessionCreate{Id: "other"}, "")
		for i := range keys { // refused if it is still held
			apply(&command.Txn{
				Then: []*command.Op{{Kind: command.Op_ACQUIRE, Key: fmt.Append(nil, i), Session: "other"}},
			}, "")
		}
		if again := apply(&command.SessionDestroy{Id: "s"}, "once"); again.More {
			t.Fatal(again)
		}
	})
}
