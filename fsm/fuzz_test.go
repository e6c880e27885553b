package fsm_test

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"

	. "github.com/neogan74/konsul/fsm/fsmtest"
	"github.com/neogan74/konsul/internal/testkit"
)

// FuzzApply: any message that passes Validate applies, does what the model says,
// and does it again when it is replayed; then a minute passes.
func FuzzApply(f *testing.F) {
	g, model := NewGenerator(1, 6), NewModel()
	typ, last := uint8(command.Type_TYPE_TICK), []byte{}
	for range testkit.Size(40, 120) {
		c := g.Next(model)
		model.Apply(c)
		b, err := proto.Marshal(c.Message)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(uint8(c.Type), b, typ, last, c.Key, c.Stamp%int64(20*time.Second))
		typ, last = uint8(c.Type), b
	}
	second := int64(time.Second)
	f.Fuzz(func(t *testing.T, typ1 uint8, first []byte, typ2 uint8, then []byte, key string, stamp int64) {
		stamp &= 1<<60 - 1
		commands := []Command{
			txnCommand(Set("a/0", "1"), Set("c3", "2"), setTTL("a/5", "3", 5*time.Second)),
			{
				Type:  command.Type_TYPE_SERVICE_SET,
				Stamp: second,
				Message: &record.Service{Name: "web", Id: "a", Node: "n1", Ttl: 5 * second, Checks: []*record.Check{
					{Id: "c0", Kind: record.Check_TTL, Ttl: 4 * second, Status: record.Status_PASSING}}},
			},
			{
				Type:  command.Type_TYPE_CHECK_SET,
				Stamp: second,
				Message: &command.CheckSet{Node: "n1", Check: &record.Check{
					Id: "c0", Kind: record.Check_TTL, Ttl: 4 * second, Status: record.Status_PASSING}},
			},
			{
				Type:    command.Type_TYPE_SESSION_CREATE,
				Stamp:   2 * second,
				Message: &command.SessionCreate{Id: "s0", Ttl: 5 * second, LockDelay: 2 * second},
			},
			{
				Type:    command.Type_TYPE_SESSION_CREATE,
				Message: &command.SessionCreate{Id: "s1", Behavior: command.SessionCreate_DELETE},
			},
			txnCommand(acquire("a/0", "s0"), acquire("lock", "s1")),
			txnCommand(Set("a/0", "2"), Delete("c3")),
		}
		if c, ok := fuzzed(command.Type(typ1), first, key); ok {
			c.Stamp = stamp
			commands = append(commands, c, Command{
				Type:    command.Type_TYPE_TICK,
				Message: &command.Tick{},
				Stamp:   stamp,
			})
		}
		if c, ok := fuzzed(command.Type(typ2), then, ""); ok {
			commands = append(commands, c)
		}
		commands = append(commands, Command{
			Type:    command.Type_TYPE_TICK,
			Message: &command.Tick{},
			Stamp:   int64(time.Minute),
		})
		checkAgainstModel(t, commands)
	})
}

// FuzzApplyChecked: every entry that a leader accepts from another node can be applied to a state
// with a record of each kind.
func FuzzApplyChecked(f *testing.F) {
	g, model := NewGenerator(2, 6), NewModel()
	for range testkit.Size(60, 200) {
		c := g.Next(model)
		model.Apply(c)
		f.Add(MustEncode(f, c), MustEncode(f, c))
	}
	for _, s := range restoreSteps("r", []byte("no backup")) {
		f.Add(MustEncode(f, Command{Type: command.Type_TYPE_RESTORE, Message: s}), []byte{})
	}
	second := int64(time.Second)
	f.Fuzz(func(t *testing.T, first, then []byte) {
		m := New(t)
		m.At(0, command.Type_TYPE_SESSION_CREATE, &command.SessionCreate{Id: "s0", Ttl: 5 * second, LockDelay: second})
		m.At(0, command.Type_TYPE_SERVICE_SET, &record.Service{
			Name: "web",
			Id:   "a",
			Ttl:  5 * second,
			Checks: []*record.Check{
				{Id: "c0", Kind: record.Check_TTL, Ttl: 4 * second, Status: record.Status_PASSING}},
		})
		m.Txn(acquire("a/0", "s0"), Set("c3", "2"), setTTL("a/5", "3", 5*time.Second))
		m.Do(Command{
			Type:    command.Type_TYPE_RESTORE,
			Message: &command.Restore{Step: command.Restore_BEGIN, Id: "r", Node: "n"},
		})
		for _, b := range [][]byte{first, then} {
			if command.CheckEntry(b, m.Format()) == nil {
				m.Apply(m.Raw(b, second))
			}
		}
		m.Tick(time.Minute)
	})
}

func txnCommand(ops ...*command.Op) Command {
	return Command{Type: command.Type_TYPE_TXN, Message: &command.Txn{Then: ops}}
}

// fuzzed makes a command of arbitrary bytes, if it may be proposed.
func fuzzed(typ command.Type, b []byte, key string) (Command, bool) {
	if typ == command.Type_TYPE_RESTORE { // the model has only a part of it
		return Command{}, false
	}
	m := command.New(typ)
	if m == nil {
		return Command{}, false
	}
	if command.Unmarshal(b, m) != nil || command.Validate(typ, m) != nil {
		return Command{}, false
	}
	_, err := command.Encode(&command.Header{IdempotencyKey: key}, typ, m)
	return Command{Type: typ, Message: m, Key: key}, err == nil
}

func checkAgainstModel(t *testing.T, commands []Command) {
	t.Helper()
	m, h := New(t), modelLog{model: NewModel()}
	for _, c := range commands {
		h.logs = append(h.logs, m.Entry(c))
		h.want = append(h.want, h.model.Apply(c))
	}
	h.checkResults(t, 0, m.ApplyIn(h.logs, func() int { return 1 }))
	last := uint64(len(h.logs))
	want := digests(m, 0, last, 1)
	h.checkState(t, m, last)
	h.checkResults(t, 1, m.ApplyIn(h.logs[1:], func() int { return 2 }))
	checkDigests(t, m, want, 0)
}

var _ raft.BatchingFSM = (*Machine)(nil)
