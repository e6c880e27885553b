package fsm_test

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/fsm/fsmtest"
	"github.com/neogan74/konsul/internal/security/acl"
)

// TestEntriesDependOnTheirToken: the results are the same one entry at a time, in one batch and in
// a replay, although only the first uses the decoded tokens.
func TestEntriesDependOnTheirToken(t *testing.T) {
	m := fsmtest.New(t)
	var (
		logs []*raft.Log
		want []command.Result_Code
		now  = time.Second
	)
	do := func(c fsmtest.Command, code command.Result_Code) {
		t.Helper()
		c.Stamp = int64(now)
		l := m.Entry(c)
		logs, want = append(logs, l), append(want, code)
		if got := m.FSM.Apply(l).(*command.Result).Code; got != code {
			t.Fatalf("entry %d: %v, want %v", l.Index, got, code)
		}
	}
	change := func(a *command.Acl) {
		t.Helper()
		do(fsmtest.Command{Type: command.Type_TYPE_ACL, Message: a}, command.Result_OK)
	}
	setPolicy := func(name string) { change(&command.Acl{Step: command.Acl_SET_POLICY, Id: name, Rules: `{}`}) }
	create := func(id string, secret byte, ttl time.Duration) {
		change(&command.Acl{
			Step: command.Acl_CREATE_TOKEN, Id: id, Sha256: bytes.Repeat([]byte{secret}, 32),
			Policies: []string{"p", acl.ReadOnly, "q"}, Ttl: int64(ttl),
		})
	}
	// putBy returns a put that the present version of a token has authorized.
	putBy := func(id string) fsmtest.Command {
		state, _ := m.FSM.ACL()
		who, _ := state.Authenticate("", 0)
		if id != "" {
			who = state.Of(id)
		}
		put := &command.Txn{Then: []*command.Op{{Kind: command.Op_SET, Key: []byte("k")}}}
		return fsmtest.Command{
			Type:         command.Type_TYPE_TXN,
			Message:      put,
			Key:          fmt.Sprint(len(logs)),
			Token:        id,
			TokenVersion: who.Version,
		}
	}
	ends := func(id string, revoke func()) {
		t.Helper()
		put := putBy(id)
		setPolicy("other")
		do(put, command.Result_OK)
		revoke()
		do(put, command.Result_ACCESS_CHANGED) // although its idempotency key has a result
	}
	for _, name := range []string{"p", "q", acl.Anonymous} {
		setPolicy(name)
	}
	create("a", 1, 0)
	ends("a", func() { setPolicy("p") })
	ends("a", func() { setPolicy("q") })
	ends("a", func() {
		change(&command.Acl{Step: command.Acl_ROTATE_TOKEN, Id: "a", Sha256: bytes.Repeat([]byte{2}, 32)})
	})
	ends("a", func() {
		change(&command.Acl{Step: command.Acl_DELETE_TOKEN, Id: "a"})
		create("a", 3, 0)
	})
	ends("a", func() { // a built-in policy has no modify index
		change(&command.Acl{Step: command.Acl_UPDATE_TOKEN, Id: "a", Policies: []string{"p", "q"}})
	})
	ends("a", func() { change(&command.Acl{Step: command.Acl_DELETE_TOKEN, Id: "a"}) })
	ends("", func() { setPolicy(acl.Anonymous) })
	ends("", func() { change(&command.Acl{Step: command.Acl_DELETE_POLICY, Id: acl.Anonymous}) })
	create("b", 4, time.Hour)
	put := putBy("b")
	put.TokenVersion++
	do(put, command.Result_ACCESS_CHANGED)
	put.TokenVersion--
	do(put, command.Result_OK)             // the idempotency key has not stored the refusal
	ends("b", func() { now += time.Hour }) // before a tick has removed the token

	last := logs[len(logs)-1].Index
	digest := m.MustDigest(last)
	for name, other := range map[string]*fsmtest.Machine{"one batch": fsmtest.New(t), "replay": m} {
		for i, res := range other.FSM.ApplyBatch(logs) {
			if got := res.(*command.Result).Code; got != want[i] {
				t.Errorf("%s: entry %d: %v, want %v", name, logs[i].Index, got, want[i])
			}
		}
		if other.MustDigest(last) != digest {
			t.Errorf("%s: the state differs", name)
		}
	}
	for i, l := range logs {
		if got := m.FSM.Apply(l).(*command.Result).Code; got != want[i] {
			t.Errorf("replay of entry %d alone: %v, want %v", l.Index, got, want[i])
		}
	}
}
