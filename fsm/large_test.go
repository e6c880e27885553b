package fsm_test

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/fsm/command"
	. "github.com/neogan74/konsul/fsm/fsmtest"
	"github.com/neogan74/konsul/internal/testkit"
)

// largeValue returns a value that cannot be compressed, the same for the same seed.
func largeValue(seed int) string {
	b := make([]byte, command.MaxValueLen)
	_, _ = rand.NewChaCha8([32]byte{byte(seed), byte(seed >> 8)}).Read(b)
	return string(b)
}

// holdLarge makes a session hold n keys with the largest values.
func holdLarge(m *Machine, s *command.SessionCreate, n int) {
	session(m, 1, s)
	for i := range n {
		op := acquire(fmt.Sprintf("large/%04d", i), s.Id)
		op.Value = []byte(largeValue(i))
		if res := m.Txn(op); res.Code != command.Result_OK {
			panic(res)
		}
	}
}

// One entry that changes more values than are kept in memory reaches watchers like any other.
func TestWatchersSeeEveryLargeValue(t *testing.T) {
	testkit.Long(t)
	const keys = 40
	m := New(t)
	holdLarge(m, &command.SessionCreate{Id: "s"}, keys)
	before := uint64(len(m.Log))
	sub, err := m.Subscribe(fsm.Filter{Prefix: []byte("large/")}, before)
	if err != nil {
		t.Fatal(err)
	}
	defer sub.Close()
	for destroy(m, 2, "s").More {
	}
	ctx := testkit.Context(t)
	for i := 0; i < keys; {
		events, _, err := sub.Next(ctx)
		if err != nil {
			t.Fatalf("after %d of %d events: %v", i, keys, err)
		}
		for _, ev := range events {
			want := fmt.Sprintf("large/%04d", i)
			if string(ev.Key) != want || ev.Record.Session != "" || string(ev.Record.Value) != largeValue(i) {
				t.Fatalf("event %d is of %q, held by %q, with %d bytes",
					i, ev.Key, ev.Record.Session, len(ev.Record.Value))
			}
			i++
		}
	}
}
