package fsm_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"

	. "github.com/neogan74/konsul/fsm/fsmtest"
	"github.com/neogan74/konsul/internal/registry"
	"github.com/neogan74/konsul/internal/testkit"
)

// holders counts the keys that a session holds, and checks that no value was lost.
func holders(t *testing.T, m *Machine, session string, keys int) (held int) {
	t.Helper()
	for i := range keys {
		kv, found := readKey(t, m, fmt.Sprintf("large/%04d", i))
		if !found || kv.Value != largeValue(i) {
			t.Fatalf("key %d: found %v, with %d bytes", i, found, len(kv.Value))
		}
		if kv.Session == session {
			held++
		}
	}
	return held
}

// A session that holds many bytes ends in several entries, each of which writes a bounded number of
// bytes. Until the last one its remaining keys are locked, and it can neither be renewed nor
// acquire.
func TestSessionEndsInSteps(t *testing.T) {
	testkit.Long(t)
	const keys = 40
	m := New(t)
	holdLarge(m, &command.SessionCreate{Id: "a", LockDelay: int64(time.Hour)}, keys)
	session(m, 1, &command.SessionCreate{Id: "b"})
	if res := destroy(m, time.Second, "a"); res.Code != command.Result_OK || !res.More {
		t.Fatalf("the end of a session that holds %d MB: %v", keys/2, res)
	}
	left := holders(t, m, "a", keys)
	if freed := keys - left; freed == 0 || freed > command.MaxStoredBytes/command.MaxValueLen+1 {
		t.Fatalf("the first entry released %d keys", freed)
	}
	res := m.At(time.Second, command.Type_TYPE_SESSION_RENEW, &command.SessionRenew{Id: "a"})
	if res.Code != command.Result_SESSION_NOT_FOUND {
		t.Fatalf("renewed while it ends: %v", res)
	}
	refusedWith(t, m.Txn(acquire("other", "a")), command.Result_SESSION_NOT_FOUND)
	refusedWith(t, m.Txn(acquire("large/0000", "b")), command.Result_LOCK_DELAY)
	refusedWith(t, m.Txn(acquire(fmt.Sprintf("large/%04d", keys-1), "b")), command.Result_LOCK_HELD)
	view, err := m.DB.View()
	if err != nil {
		t.Fatal(err)
	}
	if _, _, err := registry.Of(view).Session("a"); !errors.Is(err, registry.ErrSessionNotFound) {
		t.Errorf("a session that ends is shown: %v", err)
	}
	view.Close()

	// If the proposer does not continue, ticks do, although the session has no TTL.
	if ended := m.Tick(2 * time.Second); ended != 1 {
		t.Fatalf("ticks ended %d records", ended)
	}
	if left := holders(t, m, "a", keys); left != 0 {
		t.Fatalf("%d keys are still held", left)
	}
	refusedWith(t, m.Txn(acquire(fmt.Sprintf("large/%04d", keys-1), "b")), command.Result_LOCK_DELAY)
	if res := destroy(m, 3*time.Second, "a"); res.Code != command.Result_SESSION_NOT_FOUND {
		t.Fatalf("it is still there: %v", res)
	}
}

// The number of keys is bounded as well, and expiry is like destruction.
func TestSessionOfManyKeysExpiresInSteps(t *testing.T) {
	const keys = command.MaxExpiriesPerTick + 100
	m := New(t)
	session(m, 1, &command.SessionCreate{Id: "a", Ttl: int64(time.Second), Behavior: command.SessionCreate_DELETE})
	for i := range keys {
		m.Txn(acquire(fmt.Sprint("k", i), "a"))
	}
	res := m.At(time.Minute, command.Type_TYPE_TICK, &command.Tick{})
	if n := m.DB.Counts().Keys; !res.More || res.Count != 0 || n != keys-command.MaxExpiriesPerTick {
		t.Fatalf("%v, and %d keys are left", res, n)
	}
	if ended := m.Tick(time.Minute); ended != 1 || m.DB.Counts().Keys != 0 {
		t.Fatalf("ended %d, %d keys are left", ended, m.DB.Counts().Keys)
	}
}

// A transaction compares and rewrites a bounded number of stored bytes. Operations that need no
// value do not count.
func TestTransactionOverManyLargeValues(t *testing.T) {
	testkit.Long(t)
	const keys = command.MaxStoredBytes/command.MaxValueLen + 1
	m := New(t)
	holdLarge(m, &command.SessionCreate{Id: "a"}, keys)
	compares := func(target command.Compare_Target, op command.Compare_Operator) *command.Txn {
		txn := &command.Txn{Then: []*command.Op{Set("compared", "x")}}
		for i := range keys {
			txn.Compare = append(txn.Compare, &command.Compare{
				Key:      fmt.Appendf(nil, "large/%04d", i),
				Target:   target,
				Operator: op,
				Exists:   true,
				Value:    []byte{},
			})
		}
		return txn
	}
	do := func(txn *command.Txn) *command.Result {
		return m.Do(Command{Type: command.Type_TYPE_TXN, Message: txn})
	}
	for _, txn := range []*command.Txn{
		compares(command.Compare_EXISTS, command.Compare_EQUAL),
		compares(command.Compare_VALUE, command.Compare_NOT_EQUAL),
	} {
		if res := do(txn); res.Code != command.Result_OK || !res.Succeeded {
			t.Fatalf("a comparison that needs no value: %v", res)
		}
	}
	before := m.MustDigest(uint64(len(m.Log)))
	res := do(compares(command.Compare_VALUE, command.Compare_GREATER))
	if res.Code != command.Result_RESULT_TOO_LARGE || res.Limit != command.MaxStoredBytes {
		t.Fatalf("%d large values were compared: %v", keys, res)
	}
	var ops []*command.Op
	for i := range keys {
		ops = append(ops, release(fmt.Sprintf("large/%04d", i), "a"))
	}
	if res := m.Txn(ops...); res.Code != command.Result_RESULT_TOO_LARGE || res.FailedOp != keys-1 {
		t.Fatalf("%d large values were released: %v", keys, res)
	}
	if m.MustDigest(uint64(len(m.Log))) != before {
		t.Fatal("a transaction that was refused changed the state")
	}
	if res := m.Txn(ops[1:]...); res.Code != command.Result_OK || holders(t, m, "a", keys) != 1 {
		t.Fatalf("one fewer: %v", res)
	}
}

// The instances of a service are deregistered in several entries. Those registered meanwhile stay.
func TestServiceOfManyInstancesGoesInSteps(t *testing.T) {
	const instances = command.MaxExpiriesPerTick + 100
	m := New(t)
	register := func(id string) {
		m.Do(Command{Type: command.Type_TYPE_SERVICE_SET, Message: &record.Service{Name: "web", Id: id}})
	}
	for i := range instances {
		register(fmt.Sprintf("i%04d", i))
	}
	first := m.Do(Command{Type: command.Type_TYPE_SERVICE_DELETE, Message: &command.ServiceDelete{Name: "web"}})
	if first.Count != command.MaxExpiriesPerTick || !first.More {
		t.Fatalf("%v", first)
	}
	register("new")
	rest := &command.ServiceDelete{Name: "web", UpTo: first.Index}
	res := m.Do(Command{Type: command.Type_TYPE_SERVICE_DELETE, Message: rest})
	if res.Count != instances-command.MaxExpiriesPerTick || res.More {
		t.Fatalf("%v", res)
	}
	res = m.Do(Command{Type: command.Type_TYPE_SERVICE_DELETE, Message: rest})
	if res.Code != command.Result_SERVICE_NOT_FOUND || m.DB.Counts().Services != 1 {
		t.Fatalf("%v, %d instances", res, m.DB.Counts().Services)
	}
}
