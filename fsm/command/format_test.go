package command

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/neogan74/konsul/internal/logformat"
)

// definitions returns the full name of every part of command.proto and of the records that commands
// contain, with its number and type.
func definitions() map[string]string {
	out := map[string]string{}
	enum := func(e protoreflect.EnumDescriptor) {
		for i := range e.Values().Len() {
			v := e.Values().Get(i)
			out[string(v.FullName())] = fmt.Sprint(v.Number())
		}
	}
	var message func(m protoreflect.MessageDescriptor)
	message = func(m protoreflect.MessageDescriptor) {
		out[string(m.FullName())] = "message"
		for i := range m.Fields().Len() {
			f := m.Fields().Get(i)
			out[string(f.FullName())] = fmt.Sprintf("%d %s %s", f.Number(), f.Cardinality(), f.Kind())
			if f.Enum() != nil {
				enum(f.Enum())
			}
			if part := f.Message(); part != nil && out[string(part.FullName())] == "" {
				message(part)
			}
		}
		for i := range m.Enums().Len() {
			enum(m.Enums().Get(i))
		}
		for i := range m.Messages().Len() {
			message(m.Messages().Get(i))
		}
	}
	file := File_fsm_command_command_proto
	for i := range file.Enums().Len() {
		enum(file.Enums().Get(i))
	}
	for i := range file.Messages().Len() {
		message(file.Messages().Get(i))
	}
	return out
}

// Everything in command.proto belongs to a format: testdata/schema.txt has the parts of the first
// format, and logformat.Added has the others. The file never changes.
func TestEveryPartHasAFormat(t *testing.T) {
	defs := definitions()
	b, err := os.ReadFile("testdata/schema.txt")
	if err != nil {
		t.Fatal(err)
	}
	first := map[string]string{}
	for line := range strings.Lines(string(b)) {
		name, def, _ := strings.Cut(strings.TrimSpace(line), " ")
		first[name] = def
		if defs[name] != def {
			t.Errorf("%s was %q in the first format and is %q now: old entries would mean something else",
				name, def, defs[name])
		}
	}
	for name := range defs {
		format, listed := logformat.Added[name]
		switch _, old := first[name]; {
		case old == listed:
			t.Errorf("%s: add it to logformat.Added with its format", name)
		case listed && (format <= logformat.First || format > logformat.Newest):
			t.Errorf("%s: there is no format %d", name, format)
		}
	}
	for name := range logformat.Added {
		if _, there := defs[name]; !there {
			t.Errorf("%s is in logformat.Added, but not in command.proto", name)
		}
	}
}

func TestEveryTypeHasItsMessage(t *testing.T) {
	for n, name := range Type_name {
		m, ok := messages[Type(n)]
		if n == int32(Type_TYPE_UNSPECIFIED) {
			continue
		}
		if !ok {
			t.Errorf("%s has no message in check.go", name)
			continue
		}
		var invalid *InvalidError
		err := Validate(Type(n), m.ProtoReflect().New().Interface())
		if errors.As(err, &invalid) && (invalid.Field == "command" || invalid.Field == "command type") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// This test changes process-wide state, so it is serial.
func TestALaterFormatIsNotProposed(t *testing.T) {
	put := &Txn{Then: []*Op{{Kind: Op_SET, Key: []byte("k"), Flags: 7}}}
	b, err := Encode(unrestricted, Type_TYPE_TXN, put)
	if err != nil {
		t.Fatal(err)
	}
	added, newest := logformat.Added, logformat.Newest
	defer func() { logformat.Added, logformat.Newest = added, newest }()
	logformat.Newest++
	for _, name := range []string{
		"konsul.command.v1.TYPE_TXN", "konsul.command.v1.Txn.then", "konsul.command.v1.Op.flags",
		"konsul.command.v1.Op.SET",
	} {
		logformat.Added = map[string]uint32{name: logformat.Newest}
		var refused *FormatError
		if err := CheckEntry(b, logformat.First); !errors.As(err, &refused) || refused.What != name {
			t.Errorf("%s: %v", name, err)
		}
		if err := CheckEntry(b, logformat.Newest); err != nil {
			t.Errorf("%s in a log of its format: %v", name, err)
		}
	}
}

func TestJoinersInAMessageOrANameNeedFormat7(t *testing.T) {
	const text = "🧑\u200d💻"
	for _, c := range []struct {
		header  *Header
		message proto.Message
	}{
		{unrestricted, &Txn{Message: text}},
		{&Header{Operator: true, StatedName: text}, &Txn{}},
	} {
		b, err := Encode(c.header, TypeOf(c.message), c.message)
		if err != nil {
			t.Fatal(err)
		}
		var refused *FormatError
		err = CheckEntry(b, logformat.First)
		if !errors.As(err, &refused) || !strings.Contains(refused.What, "U+200D") {
			t.Errorf("%v in the first format: %v", c, err)
		}
		if err := CheckEntry(b, logformat.V7); err != nil {
			t.Errorf("%v in format 7: %v", c, err)
		}
	}
}

func BenchmarkCheckEntry(b *testing.B) {
	for _, size := range []int{256, 64 << 10} {
		entry, err := Encode(unrestricted, Type_TYPE_TXN, &Txn{
			Then: []*Op{{Kind: Op_SET, Key: []byte("some/key/of/usual/length"), Value: make([]byte, size)}},
		})
		if err != nil {
			b.Fatal(err)
		}
		b.Run(fmt.Sprintf("%dB", size), func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				if err := CheckEntry(entry, logformat.Newest); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

func TestTheBytesOfTheUnrestrictedHeader(t *testing.T) {
	e, err := Decode(Empty())
	if err != nil || e.Header != unrestricted {
		t.Errorf("Decode did not recognize the header of %x: %v", Empty(), err)
	}
}
