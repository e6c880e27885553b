package fsm_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/fsm/command"
	. "github.com/neogan74/konsul/fsm/fsmtest"
	"github.com/neogan74/konsul/internal/registry"
)

func acquire(key, session string) *command.Op {
	return &command.Op{Kind: command.Op_ACQUIRE, Key: []byte(key), Value: []byte("by " + session), Session: session}
}

func release(key, session string) *command.Op {
	return &command.Op{Kind: command.Op_RELEASE, Key: []byte(key), Session: session}
}

func session(m *Machine, at time.Duration, s *command.SessionCreate) *command.Result {
	return m.At(at, command.Type_TYPE_SESSION_CREATE, s)
}

func destroy(m *Machine, at time.Duration, id string) *command.Result {
	return m.At(at, command.Type_TYPE_SESSION_DESTROY, &command.SessionDestroy{Id: id})
}

// refusedWith checks a transaction that was undone.
func refusedWith(t *testing.T, res *command.Result, code command.Result_Code) *command.Result {
	t.Helper()
	if res.Code != code {
		t.Fatalf("answered %v, want %v", res, code)
	}
	return res
}

// The fencing token grows with each acquisition, even if the key is deleted in between.
func TestLockIndexOnlyGrows(t *testing.T) {
	m := New(t)
	session(m, 1, &command.SessionCreate{Id: "a"})
	session(m, 1, &command.SessionCreate{Id: "b", Behavior: command.SessionCreate_DELETE})
	last := uint64(0)
	take := func(by string) {
		t.Helper()
		res := m.Txn(acquire("k", by))
		if res.Code != command.Result_OK || res.Results[0].LockIndex <= last || res.Results[0].Session != by ||
			res.Results[0].LockIndex != res.Index {
			t.Fatalf("%v, the one before was %d", res, last)
		}
		last = res.Results[0].LockIndex
	}
	take("a")
	if res := m.Txn(acquire("k", "a")); res.Results[0].LockIndex != last || res.Results[0].ModifyIndex != res.Index {
		t.Fatalf("acquired again: %v", res)
	}
	res := refusedWith(t, m.Txn(Set("x", "1"), acquire("k", "b")), command.Result_LOCK_HELD)
	if res.Session != "a" || res.FailedOp != 1 || !res.Exists {
		t.Fatalf("%v", res)
	}
	if _, found := readKey(t, m, "x"); found {
		t.Fatal("a failed acquisition did not undo the entry")
	}
	if res := refusedWith(t, m.Txn(release("k", "b")), command.Result_NOT_HOLDER); res.Session != "a" {
		t.Fatalf("%v", res)
	}
	res = m.Txn(Set("k", "a plain put keeps the holder"))
	if res.Results[0].Session != "a" || res.Results[0].LockIndex != last {
		t.Fatalf("%v", res)
	}
	m.Txn(release("k", "a"))
	if kv, _ := readKey(t, m, "k"); kv.Session != "" || kv.Lock != last || kv.Value != "a plain put keeps the holder" {
		t.Fatalf("released: %v", kv)
	}
	refusedWith(t, m.Txn(release("k", "a")), command.Result_NOT_HOLDER)
	take("b")
	m.Txn(Delete("k"))
	take("a")
	m.Txn(DeletePrefix(""))
	m.Txn(Set("k", "again"))
	if kv, _ := readKey(t, m, "k"); kv.Session != "" {
		t.Fatalf("deleted, and still held: %v", kv)
	}
	take("b")
	destroy(m, 1, "b")
	if _, found := readKey(t, m, "k"); found {
		t.Fatal("the session was to delete it")
	}
	take("a")
	op := release("k", "a")
	op.HasValue, op.Value, op.Flags = true, []byte("bye"), 3
	if res := m.Txn(op, acquire("k", "a")); res.Results[0].Session != "" || res.Results[1].LockIndex <= last {
		t.Fatalf("%v", res)
	}
	destroy(m, 1, "a")
	refusedWith(t, m.Txn(acquire("k", "a")), command.Result_SESSION_NOT_FOUND)
	wantNothingLeft(t, m)
}

// When a session expires, its keys cannot be acquired before the lock delay is over.
func TestLockDelay(t *testing.T) {
	for _, behavior := range []command.SessionCreate_Behavior{
		command.SessionCreate_RELEASE, command.SessionCreate_DELETE,
	} {
		t.Run(behavior.String(), func(t *testing.T) {
			m := New(t)
			const ttl, delay = 10 * time.Second, 15 * time.Second
			session(m, 1, &command.SessionCreate{Id: "a", Ttl: int64(ttl), LockDelay: int64(delay), Behavior: behavior})
			session(m, 1, &command.SessionCreate{Id: "b"})
			m.Txn(acquire("k", "a"))
			m.At(time.Second, command.Type_TYPE_SESSION_RENEW, &command.SessionRenew{Id: "a"})
			if n := m.Tick(time.Second + ttl - 1); n != 0 {
				t.Fatal("early")
			}
			if n := m.Tick(time.Second + ttl); n != 1 {
				t.Fatal("the session did not end")
			}
			lost := uint64(len(m.Log))
			kv, found := readKey(t, m, "k")
			if found != (behavior == command.SessionCreate_RELEASE) || kv.Session != "" ||
				(found && kv.Modify != lost) {
				t.Fatalf("%v, %v", kv, found)
			}
			over := time.Second + ttl + delay
			if res := refusedWith(t, txnAt(m, over-7, acquire("k", "b")), command.Result_LOCK_DELAY); res.Wait != 7 {
				t.Fatalf("%v", res)
			}
			if res := txnAt(m, over-7, Set("k", "a put is not an acquisition")); res.Code != command.Result_OK {
				t.Fatalf("%v", res)
			}
			// The delay is over by the entry's own time, ticked or not.
			if res := txnAt(m, over, acquire("k", "b")); res.Code != command.Result_OK {
				t.Fatalf("%v", res)
			}
			m.Txn(Delete("k"))
			m.Tick(over)
			destroy(m, over, "b")
			wantNothingLeft(t, m)
		})
	}
}

// No delay after a release, a deletion, or the end of a key's own time.
func TestNoLockDelay(t *testing.T) {
	m := New(t)
	session(m, 1, &command.SessionCreate{Id: "a", LockDelay: int64(time.Minute)})
	session(m, 1, &command.SessionCreate{Id: "b"})
	for _, end := range []func(){
		func() { m.Txn(release("k", "a")) },
		func() { m.Txn(Delete("k")) },
		func() { m.Txn(DeletePrefix("k")) },
		func() {
			op := acquire("k", "a")
			op.Ttl = int64(time.Second)
			txnAt(m, time.Second, op)
			m.Tick(2 * time.Second)
		},
	} {
		m.Txn(acquire("k", "a"))
		end()
		if res := m.Txn(acquire("k", "b")); res.Code != command.Result_OK {
			t.Fatalf("%v", res)
		}
		m.Txn(release("k", "b"))
	}
	destroy(m, 1, "a")
	destroy(m, 1, "b")
	wantNothingLeft(t, m)
}

// The number of keys that a session holds is bounded. They end with it in one entry, and released
// keys do not count.
func TestSessionKeys(t *testing.T) {
	m := New(t)
	session(m, 1, &command.SessionCreate{Id: "a", Ttl: int64(time.Second)})
	for i := 0; i < command.MaxSessionKeys; i += 512 {
		var ops []*command.Op
		for j := range 512 {
			ops = append(ops, acquire(fmt.Sprintf("k%04d", i+j), "a"))
		}
		if res := m.Txn(ops...); res.Code != command.Result_OK {
			t.Fatalf("%v", res)
		}
	}
	res := refusedWith(t, m.Txn(acquire("one more", "a")), command.Result_LIMIT)
	if res.Limit != command.MaxSessionKeys {
		t.Fatalf("%v", res)
	}
	m.Txn(DeletePrefix("k00"), release("k0100", "a"))
	view, err := m.DB.View()
	if err != nil {
		t.Fatal(err)
	}
	s, deadline, err := registry.Of(view).Session("a")
	view.Close()
	if err != nil || s.Held != command.MaxSessionKeys-101 || deadline != int64(time.Second)+1 {
		t.Fatalf("%v until %d, %v", s, deadline, err)
	}
	if res := m.Txn(acquire("one more", "a")); res.Code != command.Result_OK {
		t.Fatalf("%v", res)
	}
	// The session takes several ticks, and the next one waits for it.
	session(m, 1, &command.SessionCreate{Id: "b", Ttl: int64(time.Second)})
	if res := m.At(time.Minute, command.Type_TYPE_TICK, &command.Tick{}); res.Count != 0 || !res.More {
		t.Fatalf("%v", res)
	}
	if n := m.Tick(time.Minute); n != 2 {
		t.Fatalf("%d ended", n)
	}
	wantNothingLeft(t, m)
}

// A key and its holder that expire in the same tick end once each, in either order.
func TestKeyAndSessionEndTogether(t *testing.T) {
	for _, ttl := range []time.Duration{9 * time.Second, 10 * time.Second, 11 * time.Second} {
		for _, behavior := range []command.SessionCreate_Behavior{
			command.SessionCreate_RELEASE, command.SessionCreate_DELETE,
		} {
			m := New(t)
			session(m, 1, &command.SessionCreate{Id: "a", Ttl: int64(10 * time.Second), Behavior: behavior})
			op := acquire("k", "a")
			op.Ttl = int64(ttl)
			txnAt(m, 1, op)
			m.Tick(time.Minute)
			if _, found := readKey(t, m, "k"); found {
				t.Fatal("the key is left")
			}
			wantNothingLeft(t, m)
		}
	}
}

func TestSessions(t *testing.T) {
	m := New(t)
	res := wantCode(t, session(m, 1, &command.SessionCreate{Id: "a", Name: "n", Node: "n1", Ttl: int64(time.Second)}),
		command.Result_OK)
	if res.CreateIndex != 1 {
		t.Fatalf("%v", res)
	}
	wantCode(t, session(m, 1, &command.SessionCreate{Id: "a"}), command.Result_EXISTS)
	session(m, 1, &command.SessionCreate{Id: "b"})
	view, err := m.DB.View()
	if err != nil {
		t.Fatal(err)
	}
	defer view.Close()
	if _, _, err := registry.Of(view).Session("c"); !errors.Is(err, registry.ErrSessionNotFound) {
		t.Fatal(err)
	}
	wantCode(t, m.At(1, command.Type_TYPE_SESSION_RENEW, &command.SessionRenew{Id: "c"}),
		command.Result_SESSION_NOT_FOUND)
	wantCode(t, m.At(1, command.Type_TYPE_SESSION_RENEW, &command.SessionRenew{Id: "b"}), command.Result_OK)
	wantCode(t, destroy(m, 1, "c"), command.Result_SESSION_NOT_FOUND)
	wantCode(t, destroy(m, 1, "a"), command.Result_OK)
	wantCode(t, destroy(m, 1, "b"), command.Result_OK)
	wantNothingLeft(t, m)
}

// The deletion of a prefix unlocks its keys at once, and its session can hold others.
func TestDeletingAPrefixFreesLocks(t *testing.T) {
	m := New(t)
	session(m, 1, &command.SessionCreate{Id: "a"})
	session(m, 1, &command.SessionCreate{Id: "b"})
	fill := func(name string) {
		t.Helper()
		for i := 0; i < command.MaxSessionKeys; i += 1024 {
			var ops []*command.Op
			for j := range 1024 {
				ops = append(ops, acquire(fmt.Sprintf("%s%04d", name, i+j), "a"))
			}
			if res := m.Txn(ops...); res.Code != command.Result_OK {
				t.Fatalf("acquiring %s: %v", name, res.Code)
			}
		}
	}
	for _, name := range []string{"x", "y"} {
		fill(name)
		refusedWith(t, m.Txn(acquire("one more", "a")), command.Result_LIMIT)
		if res := m.Txn(DeletePrefix(name), acquire(name+"0007", "b")); res.Code != command.Result_OK {
			t.Fatalf("a key that was deleted is not free: %v", res)
		}
		view, err := m.DB.View()
		if err != nil {
			t.Fatal(err)
		}
		if s, _, err := registry.Of(view).Session("a"); err != nil || s.Held != 0 {
			t.Errorf("the session holds %d keys, want none: %v", s.GetHeld(), err)
		}
		view.Close()
	}
}

// A session with many keys ends in several entries. Its guards fail from the first one on.
func TestTheGuardOfAnEndingSessionFails(t *testing.T) {
	m := New(t)
	session(m, 1, &command.SessionCreate{Id: "a"})
	var ops []*command.Op
	for i := range command.MaxExpiriesPerTick {
		ops = append(ops, acquire(fmt.Sprint(i), "a"))
	}
	m.Txn(ops...)
	guarded := &command.Txn{Compare: []*command.Compare{Guard("last", m.Txn(acquire("last", "a")).Index)}}
	if !m.At(1, command.Type_TYPE_TXN, guarded).Succeeded {
		t.Fatal("the guard of the holder fails")
	}
	if !destroy(m, 1, "a").More {
		t.Fatal("the session has ended in one entry")
	}
	if m.At(1, command.Type_TYPE_TXN, guarded).Succeeded {
		t.Fatal("the guard of an ending session holds")
	}
}

// manyDelays starts two more lock delays than one entry may end.
func manyDelays(m *Machine) {
	for _, id := range []string{"a", "b"} {
		session(m, 1, &command.SessionCreate{Id: id, LockDelay: int64(time.Hour)})
		var ops []*command.Op
		for i := range command.MaxExpiriesPerTick/2 + 1 {
			ops = append(ops, acquire(fmt.Sprint(id, i), id))
		}
		m.Txn(ops...)
		destroy(m, 1, id)
	}
}

func TestManyLockDelaysEndInSteps(t *testing.T) {
	m := New(t)
	manyDelays(m)
	first := m.At(1, command.Type_TYPE_LOCK_DELAY_END, &command.LockDelayEnd{Prefix: true})
	require.True(t, first.More)
	require.EqualValues(t, command.MaxExpiriesPerTick, first.Count)
	second := m.At(1, command.Type_TYPE_LOCK_DELAY_END, &command.LockDelayEnd{Prefix: true})
	require.False(t, second.More)
	require.EqualValues(t, 2, second.Count)
}
