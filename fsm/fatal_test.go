package fsm_test

import (
	"crypto/sha256"
	"errors"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/security/acl"

	. "github.com/neogan74/konsul/fsm/fsmtest"
	"github.com/neogan74/konsul/internal/logformat"
)

// dies runs fn on a machine and returns the error that ended it.
func dies(t *testing.T, fn func(*fsm.FSM)) (cause error) {
	t.Helper()
	db, f, fatal := mortal(t)
	defer func() {
		cause = *fatal
		if recover() == nil {
			t.Error("it went on")
		}
		if db.Published() != 0 {
			t.Errorf("published %d", db.Published())
		}
	}()
	fn(f)
	return cause
}

func TestAnEntryThatCannotBeAppliedEndsTheProcess(t *testing.T) {
	raw := func(typ command.Type, m proto.Message) []byte { // not validated
		b, err := proto.Marshal(m)
		if err != nil {
			t.Fatal(err)
		}
		return append([]byte{command.FormatV1, byte(typ), 0}, b...)
	}
	txn := func(ops ...*command.Op) *command.Txn { return &command.Txn{Then: ops} }
	for name, data := range map[string][]byte{
		"empty":         {},
		"format":        {9, 1, 0},
		"type":          {1, 200, 0},
		"no type":       {1, 0, 0},
		"header length": {1, 1, 200, 1},
		"header":        {1, 1, 1, 0xff},
		"payload":       {1, 1, 0, 0xff},
		"unknown field": append(raw(command.Type_TYPE_TXN, txn(Set("k", "v"))),
			protowire.AppendVarint(protowire.AppendTag(nil, 100, protowire.VarintType), 1)...),
		"operation":    raw(command.Type_TYPE_TXN, txn(&command.Op{Kind: 77, Key: []byte("k")})),
		"no operation": raw(command.Type_TYPE_TXN, txn(&command.Op{})),
		"compare": raw(command.Type_TYPE_TXN, &command.Txn{
			Compare: []*command.Compare{{Key: []byte("k"), Target: 9}},
		}),
		"operator": raw(command.Type_TYPE_TXN, &command.Txn{Compare: []*command.Compare{
			{Key: []byte("k"), Target: command.Compare_VALUE, Operator: 9}}}),
		"operator of exists": raw(command.Type_TYPE_TXN, &command.Txn{Compare: []*command.Compare{
			{Key: []byte("k"), Target: command.Compare_EXISTS, Operator: command.Compare_LESS}}}),
		"kind of check": raw(command.Type_TYPE_CHECK_SET, &command.CheckSet{
			Node:  "n",
			Check: &record.Check{Id: "c", Kind: 9},
		}),
		"status": raw(command.Type_TYPE_CHECK_UPDATE, &command.CheckUpdate{Node: "n", Id: "c", Status: 9}),
		"a check's kind": raw(command.Type_TYPE_SERVICE_SET, &record.Service{
			Name:   "n",
			Id:     "n",
			Checks: []*record.Check{{Id: "c", Kind: 9}},
		}),
		"behavior": raw(command.Type_TYPE_SESSION_CREATE, &command.SessionCreate{Id: "s", Behavior: 9}),
		"not a tick's": append(raw(command.Type_TYPE_TICK, &command.Tick{}),
			protowire.AppendVarint(protowire.AppendTag(nil, 1, protowire.VarintType), 1)...),
	} {
		t.Run(name, func(t *testing.T) {
			if err := command.CheckEntry(data, logformat.Newest); err == nil || errors.Is(err, command.ErrNoIdentity) {
				t.Error("the leader would propose it, if it had an identity")
			}
			good := MustEncode(t, Command{Type: command.Type_TYPE_TXN, Message: txn(Set("a", "b"))})
			cause := dies(t, func(f *fsm.FSM) {
				f.ApplyBatch([]*raft.Log{{Index: 1, Data: good}, {Index: 2, Data: data}})
			})
			if !errors.Is(cause, command.ErrUndecodable) {
				t.Errorf("died of %v", cause)
			}
		})
	}
}

func TestAnEntryWithoutAnIdentityIsNoOperator(t *testing.T) {
	token := tokenOf("shop", 0)
	version := acl.Version([sha256.Size]byte(token.Sha256), 1, 0)
	session := &command.SessionCreate{Id: "s"}
	lock := &command.Txn{Then: []*command.Op{acquire("k", "s")}}
	for _, use := range []proto.Message{
		&command.SessionRenew{Id: "s"}, &command.SessionDestroy{Id: "s"}, lock,
		&command.Batch{Parts: []*command.Part{{Txn: lock}}},
	} {
		data, err := command.Encode(nil, command.TypeOf(use), use)
		require.NoError(t, err)
		require.ErrorIs(t, command.CheckEntry(data, logformat.Newest), command.ErrNoIdentity)
		logWith := func(create Command) []*raft.Log {
			return []*raft.Log{
				{Index: 1, Data: MustEncode(t, Command{Type: command.Type_TYPE_ACL, Message: token})},
				{Index: 2, Data: MustEncode(t, create)},
				{Index: 3, Data: data},
			}
		}

		create := Command{Type: command.Type_TYPE_SESSION_CREATE, Message: session}
		results := New(t).ApplyBatch(logWith(create))
		require.Equal(t, command.Result_OK, results[2].(*command.Result).Code, "%T on a session without an owner", use)

		create.Token, create.TokenVersion = token.Id, version
		results = New(t).ApplyBatch(logWith(create))
		require.Equal(t, command.Result_NOT_OWNER, results[2].(*command.Result).Code,
			"%T on a session with an owner", use)
	}
}

func TestAStampThatIsNotKnownEndsTheProcess(t *testing.T) {
	for _, stamp := range [][]byte{
		{9, 9},
		{1},
		append(command.Stamp{Cluster: 1}.Encode(), 0),
		{2, 0, 0, 0, 0, 0, 0, 0, 1},
	} {
		cause := dies(t, func(f *fsm.FSM) {
			f.Apply(&raft.Log{Index: 1, Extensions: stamp,
				Data: MustEncode(t, Command{
					Type:    command.Type_TYPE_TXN,
					Message: &command.Txn{Then: []*command.Op{Set("a", "b")}},
				})})
		})
		if !errors.Is(cause, command.ErrUndecodable) {
			t.Errorf("died of %v", cause)
		}
	}
}
