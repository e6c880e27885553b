package fsm_test

import (
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/fsm/command"
	. "github.com/neogan74/konsul/fsm/fsmtest"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/testkit"
)

func from(client string, at time.Duration, c Command) Command {
	c.Client, c.Stamp = client, int64(at)
	return c
}

// largeAnswer returns a transaction with the largest answer without values.
func largeAnswer(m *Machine) []*command.Op {
	session := strings.Repeat("s", command.MaxNameLen)
	m.Do(Command{Type: command.Type_TYPE_SESSION_CREATE, Message: &command.SessionCreate{Id: session, Node: "n"}})
	m.Txn(&command.Op{
		Kind:    command.Op_ACQUIRE,
		Key:     []byte("k"),
		Value:   []byte("v"),
		Session: session,
		Flags:   math.MaxUint64,
	})
	gets := make([]*command.Op, command.MaxOps)
	for i := range gets {
		gets[i] = Get("k")
	}
	return gets
}

// The keys of one client cannot evict another's answers: when its share is full, new keys are
// refused until its answers are 10 minutes old.
func TestAnswersStayWhateverOthersDo(t *testing.T) {
	testkit.Long(t)
	m := New(t)
	gets := largeAnswer(m)
	paid := from("shop", time.Minute, once("payment", Set("order", "paid")))
	first := m.Do(paid)
	var res *command.Result
	n := 0
	for ; res.GetCode() == command.Result_OK; n++ {
		if n > command.MaxIdempotencyBytes>>10 {
			t.Fatal("the share never fills")
		}
		res = m.Do(from("flood", 2*time.Minute, once(fmt.Sprint("x", n), gets...)))
	}
	if res.Code != command.Result_IDEMPOTENCY_FULL || n < 100 {
		t.Fatalf("answer %d: %v", n, res.Code)
	}
	refusedAt := m.DB.Published()
	if m.MustDigest(refusedAt) != m.MustDigest(refusedAt-1) {
		t.Error("a refused entry wrote something")
	}
	m.Txn(Set("order", "refunded"))
	equal(t, m.Do(paid), first)
	if got := m.Do(from("other", 2*time.Minute, once("other", Set("a", "b")))); got.Code != command.Result_OK {
		t.Errorf("another client's new key: %v", got)
	}
	m.Tick(command.IdempotencyTTL + time.Minute - 1)
	equal(t, m.Do(paid), first)
	m.Tick(command.IdempotencyTTL + 2*time.Minute - 1)
	if got := m.Do(from("flood", 0, once("still", gets...))); got.Code != command.Result_IDEMPOTENCY_FULL {
		t.Errorf("before its answers are old enough: %v", got.Code)
	}
	m.Tick(command.IdempotencyTTL + 2*time.Minute + time.Second)
	if got := m.Do(from("flood", 0, once("again", gets...))); got.Code != command.Result_OK {
		t.Errorf("after 10 minutes: %v", got.Code)
	}
	if got := m.Do(paid); got.Index == first.Index {
		t.Error("an answer is kept for ever")
	}
}

func TestExpiredAnswersLeaveNoRecords(t *testing.T) {
	m := New(t)
	c := from("c", time.Hour, once("i", Set("k", "v")))
	first := m.Do(c)
	m.Tick(time.Hour + command.IdempotencyTTL - 1)
	equal(t, m.Do(c), first)
	m.Tick(time.Hour + command.IdempotencyTTL)
	if w := window(t, m); w.Count != 0 || w.Bytes != 0 || w.Due != 0 {
		t.Errorf("window %v", w)
	}
	view, err := m.DB.View()
	if err != nil {
		t.Fatal(err)
	}
	defer view.Close()
	if n := countStored(t, view, "sys:idem-share:"); n != 0 {
		t.Errorf("%d shares of nothing", n)
	}
	if n := countStored(t, view, "sys:due:"); n != 0 {
		t.Errorf("%d deadlines of nothing", n)
	}
}

// Answers are stored without values, which would fill the window within seconds.
func TestAnswersAreKeptWithoutValues(t *testing.T) {
	m := New(t)
	m.Txn(Set("k", strings.Repeat("x", keys.MaxValueLen)))
	c := once("i", Get("k"), Get("none"))
	first := m.Do(c)
	if len(first.Results[0].Value) != keys.MaxValueLen || first.WithoutValues {
		t.Fatalf("the first answer has %d bytes, without values: %v", len(first.Results[0].Value), first.WithoutValues)
	}
	want := proto.CloneOf(first)
	want.Results[0].Value, want.WithoutValues = nil, true
	equal(t, m.Do(c), want)
	if w := window(t, m); w.Bytes > 1024 {
		t.Errorf("the window has %d bytes", w.Bytes)
	}
}

// One tick removes a bounded number of answers, however many are due.
func TestATickForgetsABoundedNumberOfAnswers(t *testing.T) {
	const n = 2*command.MaxExpiriesPerTick + 10
	m := New(t)
	for i := range n {
		m.Entry(from("c", time.Second, once(fmt.Sprint(i), Get("k"))))
	}
	m.ApplyIn(m.Log, func() int { return 512 })
	for i, want := range []uint64{n - command.MaxExpiriesPerTick, n - 2*command.MaxExpiriesPerTick, 0} {
		m.At(time.Hour+time.Duration(i), command.Type_TYPE_TICK, &command.Tick{})
		if w := window(t, m); w.Count != want {
			t.Fatalf("%d answers after tick %d, want %d", w.Count, i+1, want)
		}
	}
}
