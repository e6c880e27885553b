package statecheck_test

import (
	"bytes"
	"fmt"
	"io"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/fsm/fsmtest"
	"github.com/neogan74/konsul/fsm/statecheck"
	"github.com/neogan74/konsul/internal/persistence/keys"
)

// FuzzForgedBackup changes records of a backup and writes it with correct checksums. It must
// be refused, or a state machine must continue from it: apply writes and ticks, end
// everything that has a deadline, and write a backup that is accepted.
func FuzzForgedBackup(f *testing.F) {
	good := fixture(f)
	for i := range byte(40) {
		f.Add([]byte{i % 6, i, i, i, i + 1, 7 * i, i, 3})
	}
	f.Fuzz(func(t *testing.T, choices []byte) {
		file := fsmtest.ReadFile(t, good)
		c := &chooser{rest: choices}
		for range 4 {
			if len(c.rest) > 0 {
				forge(file, c)
			}
		}
		b := file.Bytes()
		if b == nil || read(t, statecheck.Backup, b) != nil {
			return
		}
		worksOn(t, b, file.Header.Index)
	})
}

// chooser takes choices from the fuzzer's bytes.
type chooser struct{ rest []byte }

func (c *chooser) next(n int) int {
	if len(c.rest) == 0 || n <= 0 {
		return 0
	}
	b := c.rest[0]
	c.rest = c.rest[1:]
	return int(b) % n
}

var numbers = []uint64{0, 1, 2, 3, 5, 60e9, 1 << 12, 1 << 31, 1 << 32, 1 << 50, 1 << 61, 1<<63 - 1, 1 << 63, 1<<64 - 1}

func forge(f *fsmtest.File, c *chooser) {
	if len(f.Records) == 0 {
		return
	}
	i := c.next(len(f.Records))
	r := &f.Records[i]
	switch c.next(6) {
	case 0:
		f.Records = slices.Delete(f.Records, i, i+1)
	case 1:
		r.Key = bytes.Clone(r.Key)
		r.Key[c.next(len(r.Key))] ^= 1 << c.next(8)
	case 2:
		r.Version = numbers[c.next(len(numbers))]
	case 3:
		for _, field := range []*uint64{&f.Header.Index, &f.Header.Keys, &f.Header.Services}[c.next(3):][:1] {
			*field = numbers[c.next(len(numbers))]
		}
	default:
		kind, _ := keys.KindOf(r.Key)
		m := kind.Record()
		if m == nil || keys.DecodeRecord(r.Value, m) != nil {
			return
		}
		forgeField(m.ProtoReflect(), c)
		if b, err := keys.EncodeRecord(m); err == nil {
			r.Value = b
		}
	}
}

// forgeField changes one field of a message, or of one in it.
func forgeField(m protoreflect.Message, c *chooser) {
	fields := m.Descriptor().Fields()
	field := fields.Get(c.next(fields.Len()))
	if field.IsList() {
		list := m.Mutable(field).List()
		if field.Kind() == protoreflect.MessageKind && list.Len() > 0 {
			forgeField(list.Get(0).Message(), c)
		} else {
			m.Clear(field)
		}
		return
	}
	n := numbers[c.next(len(numbers))]
	switch field.Kind() {
	case protoreflect.Uint64Kind:
		m.Set(field, protoreflect.ValueOfUint64(n))
	case protoreflect.Int64Kind:
		m.Set(field, protoreflect.ValueOfInt64(int64(n)))
	case protoreflect.Uint32Kind:
		m.Set(field, protoreflect.ValueOfUint32(uint32(n)))
	case protoreflect.StringKind:
		m.Set(field, protoreflect.ValueOfString([]string{"", "x", "holder", "a/b", "web"}[c.next(5)]))
	case protoreflect.BytesKind:
		m.Set(field, protoreflect.ValueOfBytes(make([]byte, c.next(40))))
	default:
		m.Clear(field)
	}
}

// worksOn restores a backup into a machine and applies entries.
func worksOn(t *testing.T, backup []byte, index uint64) {
	t.Helper()
	m := fsmtest.New(t)
	if err := m.Restore(io.NopCloser(bytes.NewReader(backup))); err != nil {
		t.Fatal(err)
	}
	do := func(c fsmtest.Command) *command.Result {
		t.Helper()
		index++
		l := &raft.Log{
			Index:      index,
			Term:       1,
			Type:       raft.LogCommand,
			Data:       fsmtest.MustEncode(t, c),
			Extensions: c.Extensions(),
		}
		res, ok := m.Apply(l).(*command.Result)
		if !ok {
			t.Fatalf("entry %d has no answer", index)
		}
		return res
	}
	accepted := func(when string) {
		t.Helper()
		if err := read(t, statecheck.Backup, save(t, m, 0)); err != nil {
			t.Fatalf("the backup %s: %v", when, err)
		}
	}
	accepted("of the restored state")
	for _, c := range fsmtest.Fixture() { // retries among them
		do(c)
	}
	for i := range 20 {
		do(fsmtest.Command{
			Type:    command.Type_TYPE_TXN,
			Message: &command.Txn{Then: []*command.Op{fsmtest.Set("new", "v")}},
			Key:     fmt.Sprint("new-", i),
		})
	}
	accepted("after writes")
	view, err := m.DB.View()
	if err != nil {
		t.Fatal(err)
	}
	now, err := view.Time()
	view.Close()
	if err != nil {
		t.Fatal(err)
	}
	end := now + int64(keys.MaxTTL) + int64(2*time.Hour)
	for range 100 {
		if !do(fsmtest.Command{Type: command.Type_TYPE_TICK, Message: &command.Tick{}, Stamp: end}).More {
			break
		}
	}
	for _, message := range []struct {
		t command.Type
		m proto.Message
	}{
		{command.Type_TYPE_SESSION_DESTROY, &command.SessionDestroy{Id: "holder"}},
		{command.Type_TYPE_SERVICE_DELETE, &command.ServiceDelete{Name: "web"}},
		{command.Type_TYPE_TXN, &command.Txn{Then: []*command.Op{fsmtest.DeletePrefix("")}}},
	} {
		do(fsmtest.Command{Type: message.t, Message: message.m})
	}
	accepted("after everything ended")
	if n := m.SweptKeys(); n != 0 {
		t.Fatalf("%d keys are left", n)
	}
}
