package command_test

import (
	"errors"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// typeOf is the type of entry that a message belongs to.
func typeOf(m proto.Message) command.Type {
	for typ, of := range messages() {
		if of.ProtoReflect().Descriptor() == m.ProtoReflect().Descriptor() {
			return typ
		}
	}
	return 0 // it is none
}

func service(change func(*record.Service)) *record.Service {
	s := &record.Service{Name: "web", Id: "web-1", Node: "n1", Address: "10.0.0.1", Port: 80, Ttl: int64(time.Second),
		Tags: []string{"t"}, Meta: []*record.Pair{{Key: "a", Value: "1"}, {Key: "b"}}}
	change(s)
	return s
}

func check(change func(*record.Check)) *command.CheckSet {
	c := &record.Check{
		Id:       "c",
		Kind:     record.Check_HTTP,
		Target:   "http://h/",
		Interval: int64(10 * time.Second),
		Timeout:  int64(time.Second),
	}
	change(c)
	return &command.CheckSet{Node: "n1", Check: c}
}

func TestValidateRegistry(t *testing.T) {
	long := strings.Repeat("n", 128)
	type cases map[string]proto.Message
	for name, m := range (cases{
		"a service":       service(func(*record.Service) {}),
		"the least":       &record.Service{Name: "a", Id: "b"},
		"long names":      service(func(s *record.Service) { s.Name, s.Id, s.Node = long, long, long }),
		"all of a name":   service(func(s *record.Service) { s.Name = "aZ09._-" }),
		"the longest ttl": service(func(s *record.Service) { s.Ttl = int64(command.MaxTTL) }),
		"http":            check(func(*record.Check) {}),
		"a long timeout":  check(func(c *record.Check) { c.Timeout = c.Interval + 1 }),
		"https":           check(func(c *record.Check) { c.Target = "https://[::1]:8443/x?y" }),
		"tcp":             check(func(c *record.Check) { c.Kind, c.Target = record.Check_TCP, "[::1]:80" }),
		"ttl": check(func(c *record.Check) {
			proto.Reset(c)
			c.Id, c.Kind, c.Ttl = "c", record.Check_TTL, int64(time.Second)
		}),
		"a session": &command.SessionCreate{Id: "s", Ttl: int64(command.MinTTL), LockDelay: int64(time.Minute)},
		"output of 4 KiB": &command.CheckUpdate{
			Node:   "n",
			Id:     "c",
			Status: record.Status_PASSING,
			Output: strings.Repeat("x", 4096),
		},
	}) {
		if err := command.Validate(typeOf(m), m); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	for name, m := range (cases{
		"no name":          service(func(s *record.Service) { s.Name = "" }),
		"no id":            service(func(s *record.Service) { s.Id = "" }),
		"a slash":          service(func(s *record.Service) { s.Name = "a/b" }),
		"a line":           service(func(s *record.Service) { s.Id = "a\nb" }),
		"no text":          service(func(s *record.Service) { s.Id = "\xff" }),
		"a long name":      service(func(s *record.Service) { s.Name = long + "n" }),
		"a node":           service(func(s *record.Service) { s.Node = "n/1" }),
		"a long address":   service(func(s *record.Service) { s.Address = strings.Repeat("a", 256) }),
		"bytes as address": service(func(s *record.Service) { s.Address = "\xff" }),
		"port 65536":       service(func(s *record.Service) { s.Port = 65536 }),
		"many tags": service(func(s *record.Service) {
			s.Tags = strings.Fields(strings.Repeat("t ", command.MaxTags+1))
		}),
		"a long id":    service(func(s *record.Service) { s.Id = strings.Repeat("i", command.MaxIDLen+1) }),
		"an empty tag": service(func(s *record.Service) { s.Tags = []string{""} }),
		"a long tag": service(func(s *record.Service) {
			s.Tags = []string{strings.Repeat("t", command.MaxTagLen+1)}
		}),
		"meta not sorted": service(func(s *record.Service) { s.Meta[0], s.Meta[1] = s.Meta[1], s.Meta[0] }),
		"meta twice":      service(func(s *record.Service) { s.Meta[1] = s.Meta[0] }),
		"no pair":         service(func(s *record.Service) { s.Meta[1] = nil }),
		"a long value":    service(func(s *record.Service) { s.Meta[0].Value = strings.Repeat("v", 1025) }),
		"a negative ttl":  service(func(s *record.Service) { s.Ttl = -1 }),
		"a short ttl":     service(func(s *record.Service) { s.Ttl = int64(command.MinTTL) - 1 }),
		"a long ttl":      service(func(s *record.Service) { s.Ttl = int64(command.MaxTTL) + 1 }),
		"64 KiB of data":  service(func(s *record.Service) { s.Data = make([]byte, 64<<10) }),
		"no check":        service(func(s *record.Service) { s.Checks = []*record.Check{nil} }),
		"17 checks":       service(func(s *record.Service) { s.Checks = make([]*record.Check, 17) }),
		"a check twice": service(func(s *record.Service) {
			c := check(func(*record.Check) {}).Check
			s.Checks = []*record.Check{c, c}
		}),
		"no kind":             check(func(c *record.Check) { c.Kind = 0 }),
		"an unknown status":   check(func(c *record.Check) { c.Status = 4 }),
		"ftp":                 check(func(c *record.Check) { c.Target = "ftp://h/" }),
		"no host":             check(func(c *record.Check) { c.Target = "http:///x" }),
		"no url":              check(func(c *record.Check) { c.Target = "://" }),
		"no target":           check(func(c *record.Check) { c.Target = "" }),
		"script":              check(func(c *record.Check) { c.Kind = record.Check_SCRIPT }),
		"args":                check(func(c *record.Check) { c.Args = []string{"true"} }),
		"no port":             check(func(c *record.Check) { c.Kind, c.Target = record.Check_TCP, "host" }),
		"port 0":              check(func(c *record.Check) { c.Kind, c.Target = record.Check_TCP, "host:0" }),
		"port http":           check(func(c *record.Check) { c.Kind, c.Target = record.Check_TCP, "host:http" }),
		"a short interval":    check(func(c *record.Check) { c.Interval = int64(time.Second) - 1 }),
		"a long interval":     check(func(c *record.Check) { c.Interval = int64(24*time.Hour) + 1 }),
		"body of a tcp check": check(func(c *record.Check) { c.Kind, c.Target, c.Body = record.Check_TCP, "h:1", "b" }),
		"a large body":        check(func(c *record.Check) { c.Body = strings.Repeat("x", command.MaxExtraBytes) }),
		"timeout > 1m": check(func(c *record.Check) {
			c.Interval = int64(time.Hour)
			c.Timeout = int64(time.Minute) + 1
		}),
		"no timeout":        check(func(c *record.Check) { c.Timeout = 0 }),
		"http with ttl":     check(func(c *record.Check) { c.Ttl = int64(time.Second) }),
		"ttl with target":   check(func(c *record.Check) { c.Kind, c.Ttl = record.Check_TTL, int64(time.Second) }),
		"ttl without":       check(func(c *record.Check) { c.Kind = record.Check_TTL }),
		"passing_after 101": check(func(c *record.Check) { c.PassingAfter = 101 }),
		"check of nobody":   &command.CheckSet{Node: "n1"},
		"check of no node":  &command.CheckSet{Check: check(func(*record.Check) {}).Check},
		"update of nobody":  &command.CheckUpdate{Id: "c", Status: record.Status_PASSING},
		"update of two": &command.CheckUpdate{
			Node:     "n",
			Service:  "s",
			Instance: "i",
			Id:       "c",
			Status:   record.Status_PASSING,
		},
		"update to nothing": &command.CheckUpdate{Node: "n", Id: "c"},
		"output of 4097": &command.CheckUpdate{
			Node:   "n",
			Id:     "c",
			Status: record.Status_PASSING,
			Output: strings.Repeat("x", 4097),
		},
		"heartbeat of none": &command.Heartbeat{Name: "web"},
		"delete of none":    &command.ServiceDelete{},
		"no session id":     &command.SessionCreate{},
		"a session's name":  &command.SessionCreate{Id: "s", Name: "\xff"},
		"many checks":       &command.SessionCreate{Id: "s", NodeChecks: make([]string, command.MaxSessionChecks+1)},
		"long checks": &command.SessionCreate{
			Id:         "s",
			NodeChecks: strings.Fields(strings.Repeat(strings.Repeat("c", command.MaxIDLen)+" ", 17)),
		},
		"a check without id": &command.SessionCreate{Id: "s", ServiceChecks: []string{""}},
		"passive with ttl":   check(func(c *record.Check) { c.Kind, c.Ttl = record.Check_PASSIVE, int64(time.Second) }),
		"extra is no JSON":   check(func(c *record.Check) { c.Extra = []byte("{") }),
		"deregister before":  check(func(c *record.Check) { c.DeregisterAfter = -1 }),
		"an empty batch":     &command.Batch{},
		"an empty part":      &command.Batch{Parts: []*command.Part{{}}},
		"two in a part": &command.Batch{
			Parts: []*command.Part{
				{NodeDelete: &command.NodeDelete{Id: "n"}, CheckDelete: &command.CheckDelete{Node: "n", Id: "c"}},
			},
		},
		"a bad part": &command.Batch{Parts: []*command.Part{{NodeDelete: &command.NodeDelete{}}}},
		"an else branch": &command.Batch{
			Parts: []*command.Part{{Txn: &command.Txn{Else: []*command.Op{{Kind: command.Op_GET, Key: []byte("k")}}}}},
		},
		"two transactions": &command.Batch{Parts: []*command.Part{{Txn: &command.Txn{}}, {Txn: &command.Txn{}}}},
		"all instances": &command.Batch{
			Parts: []*command.Part{{ServiceDelete: &command.ServiceDelete{Name: "web"}}},
		},
		"many parts": &command.Batch{Parts: make([]*command.Part, command.MaxParts+1)},
		"expect nothing": &command.Batch{
			Expect: []*command.Expect{{}},
			Parts:  []*command.Part{{Txn: &command.Txn{}}},
		},
		"expect two": &command.Batch{
			Expect: []*command.Expect{{Node: "n", Service: "s", Instance: "i"}},
			Parts:  []*command.Part{{Txn: &command.Txn{}}},
		},
		"a node without id":   &record.Node{Name: "n"},
		"a node's meta":       &record.Node{Id: "n", Name: "n", Meta: []*record.Pair{{Key: "b"}, {Key: "a"}}},
		"unsorted recipients": &command.UserEvent{Id: "e", Name: "e", Recipients: []uint64{2, 1}},
		"many recipients": &command.UserEvent{
			Id:         "e",
			Name:       "e",
			Recipients: make([]uint64, command.MaxEventRecipients+1),
		},
		"an event's payload": &command.UserEvent{Id: "e", Name: "e", Payload: make([]byte, command.MaxEventPayload+1)},
		"unless_same of get": txn(&command.Op{Kind: command.Op_GET, Key: []byte("k"), UnlessSame: true}),
		"a lock delay":       &command.SessionCreate{Id: "s", LockDelay: -1},
		"a long lock delay":  &command.SessionCreate{Id: "s", LockDelay: int64(command.MaxLockDelay) + 1},
		"a behavior":         &command.SessionCreate{Id: "s", Behavior: 2},
		"renewal of none":    &command.SessionRenew{},
		"destroy of none":    &command.SessionDestroy{},
		"set with session":   txn(&command.Op{Kind: command.Op_SET, Key: []byte("k"), Session: "s"}),
		"set has value":      txn(&command.Op{Kind: command.Op_SET, Key: []byte("k"), HasValue: true}),
		"set for 1 ns":       txn(&command.Op{Kind: command.Op_SET, Key: []byte("k"), Ttl: 1}),
		"acquire by nobody":  txn(&command.Op{Kind: command.Op_ACQUIRE, Key: []byte("k")}),
		"acquire nothing":    txn(&command.Op{Kind: command.Op_ACQUIRE, Session: "s"}),
		"release by nobody":  txn(&command.Op{Kind: command.Op_RELEASE, Key: []byte("k")}),
		"release a value": txn(&command.Op{
			Kind:    command.Op_RELEASE,
			Key:     []byte("k"),
			Session: "s",
			Value:   []byte("v"),
		}),
		"release with ttl": txn(&command.Op{
			Kind:     command.Op_RELEASE,
			Key:      []byte("k"),
			Session:  "s",
			HasValue: true,
			Ttl:      int64(time.Second),
		}),
		"get with ttl":       txn(&command.Op{Kind: command.Op_GET, Key: []byte("k"), Ttl: int64(time.Second)}),
		"delete by a holder": txn(&command.Op{Kind: command.Op_DELETE, Key: []byte("k"), Session: "s"}),
	}) {
		err := command.Validate(typeOf(m), m)
		var limit *command.LimitError
		var invalid *command.InvalidError
		if !errors.As(err, &limit) && !errors.As(err, &invalid) {
			t.Errorf("%s: %v, want it refused", name, err)
		}
	}
}

func TestCutOutput(t *testing.T) {
	for name, s := range map[string]string{
		"short":     "ok",
		"empty":     "",
		"long":      strings.Repeat("x", 5000),
		"runes":     strings.Repeat("é", 3000),
		"odd runes": "x" + strings.Repeat("日", 2000),
		"bytes":     "a\xffb" + strings.Repeat("x\xff", 5000),
	} {
		got := command.CutOutput(s)
		if len(got) > command.MaxCheckOutput || !utf8.ValidString(got) {
			t.Errorf("%s: %d bytes", name, len(got))
		}
		if len(s) <= command.MaxCheckOutput && utf8.ValidString(s) && got != s {
			t.Errorf("%s became %q", name, got)
		}
		if len(s) > command.MaxCheckOutput && len(got) < command.MaxCheckOutput-3 {
			t.Errorf("%s was cut to %d bytes", name, len(got))
		}
	}
}
