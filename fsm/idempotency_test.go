package fsm_test

import (
	"testing"

	"github.com/neogan74/konsul/fsm/command"
	. "github.com/neogan74/konsul/fsm/fsmtest"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/persistence/record"
)

func once(key string, ops ...*command.Op) Command {
	return Command{Type: command.Type_TYPE_TXN, Message: &command.Txn{Then: ops}, Key: key}
}

func TestARetryGetsTheFirstAnswer(t *testing.T) {
	m := New(t)
	first := m.Do(once("i", Set("k", "1")))
	m.Txn(Set("k", "2"))
	before := m.MustDigest(2)
	equal(t, m.Do(once("i", Set("k", "1"))), first)
	if first.Index != 1 {
		t.Errorf("index %d, want 1", first.Index)
	}
	equal(t, m.Do(once("i", Set("k", "other"))), &command.Result{Code: command.Result_KEY_REUSED, Index: 4})
	if m.MustDigest(4) != before {
		t.Error("something was written")
	}
}

// After a conflict the proposer derives another command from the same request.
func TestAKeyMayStandForARequest(t *testing.T) {
	m := New(t)
	do := func(request string, op *command.Op) *command.Result {
		c := once("i", op)
		c.Request = []byte(request)
		return m.Do(c)
	}
	conflict, first := do("a", CAS(Set("k", "1"), 9)), do("a", Set("k", "2"))
	if conflict.Code != command.Result_CAS_CONFLICT || first.Code != command.Result_OK {
		t.Fatalf("got %v, then %v", conflict, first)
	}
	equal(t, do("a", Set("k", "3")), first)
	equal(t, do("b", Set("k", "2")), &command.Result{Code: command.Result_KEY_REUSED, Index: 4})
}

func TestAKeyIsForAnyKindOfCommand(t *testing.T) {
	m := New(t)
	c := Command{Type: command.Type_TYPE_CLUSTER_INIT, Message: &command.ClusterInit{ClusterId: "a"}, Key: "i"}
	first := m.Do(c)
	equal(t, m.Do(c), first)
	if got := m.Do(once("i", Set("a", "b"))).Code; got != command.Result_KEY_REUSED {
		t.Errorf("got %v", got)
	}
}

func window(t *testing.T, m *Machine) *record.IdempotencyWindow {
	t.Helper()
	view, err := m.DB.View()
	if err != nil {
		t.Fatal(err)
	}
	defer view.Close()
	b, found, err := view.Get(keys.IdempotencyWindowKey())
	if err != nil || !found {
		t.Fatalf("window: %v %v", found, err)
	}
	w := new(record.IdempotencyWindow)
	if err := keys.DecodeRecord(b, w); err != nil {
		t.Fatal(err)
	}
	if n := countStored(t, view, keys.SysPrefix+"idem:"); n != int(w.Count) {
		t.Errorf("%d answers stored, the window says %d", n, w.Count)
	}
	if n := countStored(t, view, keys.SysPrefix+"idem-queue:"); n != int(w.Count) {
		t.Errorf("%d queued, the window says %d", n, w.Count)
	}
	return w
}

func countStored(t *testing.T, view *mvcc.View, prefix string) (n int) {
	t.Helper()
	err := view.Scan([]byte(prefix), nil, func(_, _ []byte) error { n++; return nil })
	if err != nil {
		t.Fatal(err)
	}
	return n
}
