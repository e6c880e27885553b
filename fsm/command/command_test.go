package command_test

import (
	"bytes"
	"encoding/hex"
	"errors"
	"flag"
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/logformat"
	"github.com/neogan74/konsul/internal/persistence/record"
)

var update = flag.Bool("update", false, "write golden entries that are missing")

func set(key, value string) *command.Op {
	return &command.Op{Kind: command.Op_SET, Key: []byte(key), Value: []byte(value)}
}

// golden has entries whose encoding is in testdata/golden. These files must always decode to the
// same: add entries here, and never edit one.
var golden = map[string]struct {
	header *command.Header
	typ    command.Type
	msg    proto.Message
}{
	"txn-put": {nil, command.Type_TYPE_TXN, &command.Txn{Then: []*command.Op{set("a//b", "value")}}},
	"txn-all": {&command.Header{IdempotencyKey: "k-1"}, command.Type_TYPE_TXN, &command.Txn{
		Compare: []*command.Compare{
			{
				Key:      []byte("k"),
				Target:   command.Compare_VALUE,
				Operator: command.Compare_EQUAL,
				Value:    []byte("\x00\xff"),
			},
			{Key: []byte("k"), Target: command.Compare_MODIFY_INDEX, Operator: command.Compare_LESS, Number: 1 << 40},
			{Key: []byte("k"), Target: command.Compare_CREATE_INDEX, Operator: command.Compare_GREATER, Number: 1},
			{Key: []byte("k"), Target: command.Compare_EXISTS, Operator: command.Compare_NOT_EQUAL, Exists: true},
		},
		Then: []*command.Op{
			{Kind: command.Op_SET, Key: []byte("\x00"), Value: []byte("v"), Flags: 7, Cas: proto.Uint64(0)},
			{Kind: command.Op_GET, Key: []byte("../x")},
			{Kind: command.Op_DELETE, Key: []byte("%2F"), Cas: proto.Uint64(12)},
			{Kind: command.Op_DELETE_PREFIX, Key: []byte("p/")},
		},
		Else: []*command.Op{{Kind: command.Op_DELETE_PREFIX}},
	}},
	"cluster-init": {nil, command.Type_TYPE_CLUSTER_INIT, &command.ClusterInit{ClusterId: "8f0c1a52"}},
	"member-set": {nil, command.Type_TYPE_MEMBER_SET, &command.MemberSet{
		Id: "n1", RaftAddress: "10.0.0.1:8300", ApiAddress: "10.0.0.1:8500", WantVoter: true}},
	"member-remove": {
		&command.Header{IdempotencyKey: "ключ"}, command.Type_TYPE_MEMBER_REMOVE, &command.MemberRemove{Id: "n1"},
	},
	"txn-registry": {nil, command.Type_TYPE_TXN, &command.Txn{Then: []*command.Op{
		{Kind: command.Op_SET, Key: []byte("k"), Value: []byte("v"), Ttl: 30e9},
		{
			Kind:    command.Op_ACQUIRE,
			Key:     []byte("l"),
			Value:   []byte("v"),
			Flags:   1,
			Ttl:     1e9,
			Session: "s-1",
			Cas:     proto.Uint64(3),
		},
		{Kind: command.Op_RELEASE, Key: []byte("l"), Session: "s-1"},
		{Kind: command.Op_RELEASE, Key: []byte("m"), Value: []byte("v"), Flags: 2, Session: "s-1", HasValue: true},
	}}},
	"tick": {nil, command.Type_TYPE_TICK, &command.Tick{}},
	"service-set": {&command.Header{IdempotencyKey: "k-2"}, command.Type_TYPE_SERVICE_SET, &record.Service{
		Name: "web", Id: "web-1", Node: "n1", Address: "10.0.0.1", Port: 8080, Tags: []string{"a", "b"},
		Meta: []*record.Pair{{Key: "k", Value: "v"}, {Key: "zone", Value: "ü"}}, Ttl: 30e9,
		Checks: []*record.Check{
			{Id: "ttl", Kind: record.Check_TTL, Ttl: 10e9, Status: record.Status_PASSING},
			{
				Id:            "http",
				Name:          "front",
				Kind:          record.Check_HTTP,
				Target:        "http://10.0.0.1:8080/health",
				Interval:      10e9,
				Timeout:       5e9,
				PassingAfter:  2,
				CriticalAfter: 3,
			},
			{
				Id:       "tcp",
				Kind:     record.Check_TCP,
				Target:   "10.0.0.1:8080",
				Interval: 1e9,
				Timeout:  1e8,
				Status:   record.Status_WARNING,
			},
		}}},
	"service-data":   {nil, command.Type_TYPE_SERVICE_SET, &record.Service{Name: "web", Id: "web", Data: []byte("{}")}},
	"service-delete": {nil, command.Type_TYPE_SERVICE_DELETE, &command.ServiceDelete{Name: "web", Id: "web-1"}},
	"heartbeat":      {nil, command.Type_TYPE_HEARTBEAT, &command.Heartbeat{Name: "web", Id: "web-1"}},
	"check-set": {
		nil, command.Type_TYPE_CHECK_SET,
		&command.CheckSet{Node: "n1", Check: &record.Check{Id: "disk", Kind: record.Check_TTL, Ttl: 60e9}},
	},
	"check-delete": {nil, command.Type_TYPE_CHECK_DELETE, &command.CheckDelete{Node: "n1", Id: "disk"}},
	"check-update": {
		nil, command.Type_TYPE_CHECK_UPDATE,
		&command.CheckUpdate{
			Service:     "web",
			Instance:    "web-1",
			Id:          "ttl",
			Status:      record.Status_WARNING,
			Output:      "slow",
			CreateIndex: 9,
		},
	},
	"check-node": {
		nil, command.Type_TYPE_CHECK_UPDATE,
		&command.CheckUpdate{Node: "n1", Id: "disk", Status: record.Status_CRITICAL},
	},
	"session-create": {
		nil, command.Type_TYPE_SESSION_CREATE,
		&command.SessionCreate{
			Id:        "s-1",
			Name:      "worker",
			Node:      "n1",
			Ttl:       15e9,
			Behavior:  command.SessionCreate_DELETE,
			LockDelay: 15e9,
		},
	},
	"session-renew": {nil, command.Type_TYPE_SESSION_RENEW, &command.SessionRenew{Id: "s-1"}},
	"acl-policy": {
		nil, command.Type_TYPE_ACL,
		&command.Acl{
			Step:        command.Acl_SET_POLICY,
			Id:          "app",
			Description: "of the app",
			Rules:       `{"keys":{"app/":"write"}}`,
		},
	},
	"acl-token": {nil, command.Type_TYPE_ACL, &command.Acl{
		Step:        command.Acl_CREATE_TOKEN,
		Id:          "t-1",
		Description: "ci",
		Sha256:      bytes.Repeat([]byte{7}, 32),
		Policies:    []string{"app", "read-only"},
		Ttl:         3600e9}},
	"session-destroy": {nil, command.Type_TYPE_SESSION_DESTROY, &command.SessionDestroy{Id: "s-1"}},
	"session-revoked": {
		nil, command.Type_TYPE_SESSION_DESTROY, &command.SessionDestroy{Id: "s-1", Author: command.AuthorRevocation},
	},
	"acl-login-rule": {
		&command.Header{Token: "t-1", TokenVersion: 9, Operator: true}, command.Type_TYPE_ACL, &command.Acl{
			Step: command.Acl_SET_LOGIN_RULE, Id: "ci", Rules: loginRule, Policies: []string{"app"}},
	},
	"acl-login": {nil, command.Type_TYPE_ACL, &command.Acl{
		Step:       command.Acl_LOGIN,
		Id:         "t-2",
		Name:       "ci/shop",
		Sha256:     bytes.Repeat([]byte{8}, 32),
		Policies:   []string{"app"},
		Ttl:        1e9,
		RuleIndex:  12,
		Replaces:   []string{"t-0"},
		JwtHash:    1 << 63,
		ClaimsHash: 5}},
	"acl-delete-policy": {nil, command.Type_TYPE_ACL, &command.Acl{Step: command.Acl_DELETE_POLICY, Id: "app"}},
	"acl-delete-token":  {nil, command.Type_TYPE_ACL, &command.Acl{Step: command.Acl_DELETE_TOKEN, Id: "t-1"}},
	"acl-delete-rule":   {nil, command.Type_TYPE_ACL, &command.Acl{Step: command.Acl_DELETE_LOGIN_RULE, Id: "ci"}},
	"acl-reset":         {nil, command.Type_TYPE_ACL, &command.Acl{Step: command.Acl_RESET, Id: "r-1"}},
	"acl-bootstrap": {
		nil, command.Type_TYPE_ACL,
		&command.Acl{Step: command.Acl_BOOTSTRAP, Id: "t-0", Sha256: someHash, GivenSecret: true},
	},
	"acl-rotate-token": {
		nil, command.Type_TYPE_ACL, &command.Acl{Step: command.Acl_ROTATE_TOKEN, Id: "t-1", Sha256: someHash},
	},
	"acl-update-token": {
		nil, command.Type_TYPE_ACL, &command.Acl{Step: command.Acl_UPDATE_TOKEN, Id: "t-1", Policies: []string{"app"}},
	},
	"acl-limit-tokens": {
		nil, command.Type_TYPE_ACL,
		&command.Acl{Step: command.Acl_LIMIT_TOKENS, Limits: []*command.TokenLimit{{Id: "t-1", Ttl: 60e9}}},
	},
	"acl-sign-in-key": {
		nil, command.Type_TYPE_ACL,
		&command.Acl{Step: command.Acl_SET_SIGN_IN_KEY, Id: "t-1", Sha256: someHash, SignInKey: someHash},
	},
	"acl-sign-out": {nil, command.Type_TYPE_ACL, &command.Acl{Step: command.Acl_SIGN_OUT, Id: "t-1", SignIn: 18e17}},
	"bulk": {nil, command.Type_TYPE_BULK, &command.Bulk{Parts: []*command.Txn{
		{Then: []*command.Op{set("a", "1")}},
		{},
		{Then: []*command.Op{{Kind: command.Op_ADD, Key: []byte("b"), Delta: -2}}},
	}}},
	"batch": {&command.Header{Operator: true, StatedName: "alice"}, command.Type_TYPE_BATCH, &command.Batch{
		Expect: []*command.Expect{{Node: "n1", ModifyIndex: 7}},
		Parts: []*command.Part{
			{Txn: &command.Txn{Then: []*command.Op{set("k", "v")}, Message: "why", Undoes: 5}},
			{NodeDelete: &command.NodeDelete{Id: "n1"}},
		},
		UseReserve: true,
	}},
	"node-set":    {nil, command.Type_TYPE_NODE_SET, &record.Node{Id: "n1", Name: "n1", Address: "10.0.0.1"}},
	"node-delete": {nil, command.Type_TYPE_NODE_DELETE, &command.NodeDelete{Id: "n1"}},
	"user-event": {
		nil, command.Type_TYPE_USER_EVENT, &command.UserEvent{Id: "e-1", Name: "deploy", Payload: []byte("v2")},
	},
	"format-raise":   {nil, command.Type_TYPE_FORMAT_RAISE, &command.FormatRaise{Format: logformat.First}},
	"backup-marker":  {nil, command.Type_TYPE_BACKUP_MARKER, &command.BackupMarker{Random: 7}},
	"history-drop":   {nil, command.Type_TYPE_HISTORY_DROP, &command.HistoryDrop{Prefix: []byte("p/")}},
	"lock-delay-end": {nil, command.Type_TYPE_LOCK_DELAY_END, &command.LockDelayEnd{Key: []byte("l"), Prefix: true}},
	"restore-begin": {
		nil, command.Type_TYPE_RESTORE, &command.Restore{Step: command.Restore_BEGIN, Id: "r-1", Node: "n1"},
	},
	"restore-chunk": {
		nil, command.Type_TYPE_RESTORE,
		&command.Restore{Step: command.Restore_CHUNK, Id: "r-1", Seq: 1, Data: []byte{0}},
	},
	"restore-commit": {
		nil, command.Type_TYPE_RESTORE,
		&command.Restore{Step: command.Restore_COMMIT, Id: "r-1", Chunks: 2, Sha256: someHash, Index: 1 << 32},
	},
	"restore-abort": {nil, command.Type_TYPE_RESTORE, &command.Restore{Step: command.Restore_ABORT, Id: "r-1"}},
}

var someHash = bytes.Repeat([]byte{9}, 32)

func TestEveryKindOfEntryIsGolden(t *testing.T) {
	covered := map[protoreflect.Enum]bool{}
	for _, g := range golden {
		covered[g.typ] = true
		switch m := g.msg.(type) {
		case *command.Acl:
			covered[m.Step] = true
		case *command.Restore:
			covered[m.Step] = true
		}
	}
	for _, unspecified := range []protoreflect.Enum{command.Type(0), command.Acl_Step(0), command.Restore_Step(0)} {
		values := unspecified.Descriptor().Values()
		for i := range values.Len() {
			kind := unspecified.Type().New(values.Get(i).Number())
			if kind != unspecified && !covered[kind] {
				t.Errorf("%s has no golden entry: add one, and run the tests with -update", values.Get(i).FullName())
			}
		}
	}
}

func TestGoldenEntries(t *testing.T) {
	for name, g := range golden {
		t.Run(name, func(t *testing.T) {
			if err := command.Validate(g.typ, g.msg); err != nil {
				t.Fatal(err)
			}
			b := readGolden(t, name, g.header, g.typ, g.msg)
			e, err := command.Decode(b)
			if err != nil {
				t.Fatal(err)
			}
			if e.Type != g.typ || !proto.Equal(e.Header, g.header) {
				t.Errorf("type %v, header %v", e.Type, e.Header)
			}
			got := g.msg.ProtoReflect().New().Interface()
			if err := command.Unmarshal(e.Payload, got); err != nil {
				t.Fatal(err)
			}
			if !proto.Equal(got, g.msg) {
				t.Errorf("got %v, want %v", got, g.msg)
			}
		})
	}
	files, err := os.ReadDir("testdata/golden")
	if err != nil || len(files) != len(golden) {
		t.Errorf("%d golden files for %d entries: %v", len(files), len(golden), err)
	}
}

// readGolden reads an entry in hexadecimal; -update makes it if it is missing.
func readGolden(t *testing.T, name string, h *command.Header, typ command.Type, m proto.Message) []byte {
	t.Helper()
	path := filepath.Join("testdata", "golden", name+".hex")
	text, err := os.ReadFile(path)
	if errors.Is(err, os.ErrNotExist) && *update {
		b, err := command.Encode(h, typ, m)
		if err != nil {
			t.Fatal(err)
		}
		text = []byte(hex.EncodeToString(b) + "\n")
		if err := os.WriteFile(path, text, 0o644); err != nil {
			t.Fatal(err)
		}
	} else if err != nil {
		t.Fatal(err)
	}
	b, err := hex.DecodeString(strings.TrimSpace(string(text)))
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func TestDecodeRefuses(t *testing.T) {
	good, err := command.Encode(&command.Header{IdempotencyKey: "k"}, command.Type_TYPE_TXN,
		&command.Txn{Then: []*command.Op{set("k", "v")}})
	if err != nil {
		t.Fatal(err)
	}
	change := func(at int, b byte) []byte {
		c := bytes.Clone(good)
		c[at] = b
		return c
	}
	newer := protowire.AppendVarint(protowire.AppendTag(nil, 99, protowire.VarintType), 1)
	for name, b := range map[string][]byte{
		"nothing":                     nil,
		"two bytes":                   good[:2],
		"another format":              change(0, 2),
		"no type":                     change(1, 0),
		"a type from the future":      change(1, 77),
		"a header longer than all":    change(2, 0x7f),
		"a header length without end": {1, 1, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff},
		"a huge header length":        {1, 1, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x01},
		"a broken header":             {1, 1, 1, 0xff},
		"a header from the future":    append([]byte{1, 1, byte(len(newer))}, newer...),
	} {
		if _, err := command.Decode(b); !errors.Is(err, command.ErrUndecodable) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// A field that this version does not know must not be ignored, at any depth.
func TestUnmarshalRefusesNewerFields(t *testing.T) {
	newer := protowire.AppendVarint(protowire.AppendTag(nil, 99, protowire.VarintType), 1)
	op, cmp := set("k", "v"), &command.Compare{Key: []byte("k")}
	op.ProtoReflect().SetUnknown(newer)
	cmp.ProtoReflect().SetUnknown(newer)
	txn := &command.Txn{}
	txn.ProtoReflect().SetUnknown(newer)
	for name, m := range map[string]proto.Message{
		"transaction": txn,
		"compare":     &command.Txn{Compare: []*command.Compare{cmp}},
		"then":        &command.Txn{Then: []*command.Op{set("a", ""), op}},
		"else":        &command.Txn{Else: []*command.Op{op}},
		"kind":        &command.Txn{Then: []*command.Op{{Kind: 99}}},
		"target":      &command.Txn{Compare: []*command.Compare{{Target: 99}}},
		"operator":    &command.Txn{Compare: []*command.Compare{{Operator: 99}}},
	} {
		b, err := proto.Marshal(m)
		if err != nil {
			t.Fatal(err)
		}
		if err := command.Unmarshal(b, &command.Txn{}); !errors.Is(err, command.ErrUndecodable) {
			t.Errorf("%s: %v", name, err)
		}
	}
	check, pair := &record.Check{Id: "c"}, &record.Pair{Key: "k"}
	check.ProtoReflect().SetUnknown(newer)
	pair.ProtoReflect().SetUnknown(newer)
	for name, m := range map[string]proto.Message{
		"a check of a service": &record.Service{Checks: []*record.Check{{Id: "a"}, check}},
		"a pair":               &record.Service{Meta: []*record.Pair{{Key: "a"}, pair}},
		"a check of a node":    &command.CheckSet{Node: "n", Check: check},
	} {
		b, err := proto.Marshal(m)
		if err != nil {
			t.Fatal(err)
		}
		if err := command.Unmarshal(b, m.ProtoReflect().New().Interface()); !errors.Is(err, command.ErrUndecodable) {
			t.Errorf("%s: %v", name, err)
		}
	}
	for typ, m := range messages() { // every kind of entry, by itself
		m.ProtoReflect().SetUnknown(newer)
		b, err := proto.Marshal(m)
		if err != nil {
			t.Fatal(err)
		}
		if err := command.Unmarshal(b, m.ProtoReflect().New().Interface()); !errors.Is(err, command.ErrUndecodable) {
			t.Errorf("%v: %v", typ, err)
		}
	}
}

// unknownIn checks these messages without reflection, so it would miss a new field that can itself
// have unknown parts.
func TestUnmarshalKnowsTheNestedFieldsOfATransaction(t *testing.T) {
	var nested []string
	for _, m := range []proto.Message{&command.Header{}, &command.Txn{}, &command.Op{}, &command.Compare{}} {
		fields := m.ProtoReflect().Descriptor().Fields()
		for i := range fields.Len() {
			if f := fields.Get(i); f.Enum() != nil || f.Message() != nil {
				nested = append(nested, string(f.Name()))
			}
		}
	}
	if got := strings.Join(nested, " "); got != "compare then else kind target operator" {
		t.Errorf("the nested fields are %s: check the new ones in unknownIn", got)
	}
}

// messages returns an empty message for every kind of entry.
func messages() map[command.Type]proto.Message {
	all := map[command.Type]proto.Message{}
	for typ := range command.Type_name {
		if m := command.New(command.Type(typ)); m != nil {
			all[command.Type(typ)] = m
		}
	}
	return all
}

func TestStamps(t *testing.T) {
	for _, ns := range []int64{0, 1, 1 << 40, math.MaxInt64} {
		want := command.Stamp{Cluster: ns, Wall: -ns / 2}
		b := want.Encode()
		if got, err := command.DecodeStamp(b); err != nil || got != want || len(b) != 17 {
			t.Errorf("%d became %x became %d, %v", ns, b, got, err)
		}
	}
	if ns, err := command.DecodeStamp(nil); ns != (command.Stamp{}) || err != nil {
		t.Errorf("no stamp is %d, %v", ns, err)
	}
	good := command.Stamp{Cluster: 7}.Encode()
	for name, b := range map[string][]byte{
		"short": good[:8], "long": append(bytes.Clone(good), 0), "version alone": {1},
		"another version": append([]byte{2}, good[1:]...), "negative": command.Stamp{Cluster: -1}.Encode(),
	} {
		if _, err := command.DecodeStamp(b); !errors.Is(err, command.ErrUndecodable) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// FuzzDecode: whatever the bytes are, decoding ends without a panic, and what it
// accepts means the same after it is encoded again.
func FuzzDecode(f *testing.F) {
	for _, g := range golden {
		b, err := command.Encode(g.header, g.typ, g.msg)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(b)
	}
	for typ := range command.Type_name {
		f.Add([]byte{command.FormatV1, byte(typ), 0})
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		e, err := command.Decode(b)
		if err != nil {
			return
		}
		m := command.New(e.Type)
		if err := command.Unmarshal(e.Payload, m); err != nil {
			return
		}
		if command.Validate(e.Type, m) != nil {
			return
		}
		again, err := command.Encode(e.Header, e.Type, m)
		if err != nil {
			return // the idempotency key may be over its limit
		}
		e2, err := command.Decode(again)
		if err != nil {
			t.Fatal(err)
		}
		m2 := m.ProtoReflect().New().Interface()
		err = command.Unmarshal(e2.Payload, m2)
		if err != nil || !proto.Equal(m, m2) || e2.Header.GetIdempotencyKey() != e.Header.GetIdempotencyKey() {
			t.Fatalf("%v became %v: %v", m, m2, err)
		}
	})
}
