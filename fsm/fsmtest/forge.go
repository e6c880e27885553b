package fsmtest

import (
	"bytes"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/internal/snapshot"
)

// File is a backup that can be changed and written again with correct checksums.
type File struct {
	Header  snapshot.Header
	Records []snapshot.Record
}

// ReadFile decodes a backup.
func ReadFile(t testing.TB, b []byte) *File {
	t.Helper()
	r, err := snapshot.NewReader(bytes.NewReader(b))
	if err != nil {
		t.Fatal(err)
	}
	f := &File{Header: r.Header()}
	for {
		rec, err := r.Next()
		if errors.Is(err, io.EOF) {
			return f
		}
		if err != nil {
			t.Fatal(err)
		}
		rec.Key, rec.Value = bytes.Clone(rec.Key), bytes.Clone(rec.Value)
		f.Records = append(f.Records, rec)
	}
}

// Bytes encodes the file; nil if the format cannot represent it.
func (f *File) Bytes() []byte {
	slices.SortStableFunc(f.Records, func(a, b snapshot.Record) int { return bytes.Compare(a.Key, b.Key) })
	var out bytes.Buffer
	w, err := snapshot.NewWriter(&out, f.Header)
	if err != nil {
		return nil
	}
	for _, r := range f.Records {
		if w.Write(r) != nil {
			return nil
		}
	}
	if _, err := w.Close(); err != nil {
		return nil
	}
	return out.Bytes()
}

// find returns the first record of a kind for which is returns true. There must be one.
func (f *File) find(t testing.TB, kind keys.Kind, is func(proto.Message) bool) int {
	t.Helper()
	for i, r := range f.Records {
		if k, _ := keys.KindOf(r.Key); k != kind {
			continue
		}
		m := kind.Record()
		if m != nil && keys.DecodeRecord(r.Value, m) != nil {
			continue
		}
		if is == nil || is(m) {
			return i
		}
	}
	t.Fatalf("the backup has no such record of kind %d", kind)
	return -1
}

// Edit changes the first record of a kind.
func (f *File) Edit(t testing.TB, kind keys.Kind, change func(proto.Message)) {
	t.Helper()
	r := &f.Records[f.find(t, kind, nil)]
	m := kind.Record()
	if err := keys.DecodeRecord(r.Value, m); err != nil {
		t.Fatal(err)
	}
	change(m)
	r.Value = encode(t, m)
}

func encode(t testing.TB, m proto.Message) []byte {
	t.Helper()
	b, err := keys.EncodeRecord(m)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func (f *File) drop(t testing.TB, kind keys.Kind) {
	t.Helper()
	i := f.find(t, kind, nil)
	f.Records = slices.Delete(f.Records, i, i+1)
}

func (f *File) put(key, value []byte) {
	f.Records = append(f.Records, snapshot.Record{Key: key, Value: value, Version: f.Header.Index})
}

// Forgery changes a backup so that it has correct checksums but invalid records.
type Forgery struct {
	Name string
	Do   func(t testing.TB, f *File)
}

// Fixture returns commands that make a state for which every Forgery works.
func Fixture() []Command {
	ttl := int64(60e9)
	acquire := Set("locked", "v")
	acquire.Kind, acquire.Session = command.Op_ACQUIRE, "holder"
	expiring := Set("expiring", "v")
	expiring.Ttl = ttl
	return []Command{
		{Type: command.Type_TYPE_SESSION_CREATE, Message: &command.SessionCreate{Id: "holder", Ttl: ttl}, Stamp: 1},
		{
			Type:    command.Type_TYPE_TXN,
			Message: &command.Txn{Then: []*command.Op{Set("a", "1"), acquire, expiring}},
			Stamp:   2,
			Key:     "once",
		},
		{
			Type:    command.Type_TYPE_TXN,
			Message: &command.Txn{Then: []*command.Op{Set("b", "2")}},
			Stamp:   3,
			Key:     "twice",
		},
		{
			Type: command.Type_TYPE_SERVICE_SET,
			Message: &record.Service{Name: "web", Id: "web-1", Ttl: ttl, Checks: []*record.Check{
				{Id: "up", Kind: record.Check_HTTP, Target: "http://127.0.0.1:1/", Interval: 10e9, Timeout: 1e9},
			}},
			Stamp: 4,
		},
		{Type: command.Type_TYPE_NODE_SET, Message: &record.Node{Id: "n", Name: "node"}, Stamp: 5},
		{Type: command.Type_TYPE_USER_EVENT, Message: &command.UserEvent{Id: "e", Name: "deploy"}, Stamp: 5},
		{
			Type:    command.Type_TYPE_ACL,
			Message: &command.Acl{Step: command.Acl_SET_POLICY, Id: "app", Rules: `{"keys":{"app/":"write"}}`},
			Stamp:   5,
		},
		{
			Type: command.Type_TYPE_ACL,
			Message: &command.Acl{
				Step:     command.Acl_CREATE_TOKEN,
				Id:       "t",
				Sha256:   make([]byte, 32),
				Policies: []string{"app"},
				Ttl:      ttl,
			},
			Stamp: 6,
		},
		{Type: command.Type_TYPE_ACL, Message: LoginRule("ci", "old", "app"), Stamp: 6},
		{Type: command.Type_TYPE_ACL, Message: LoginRule("ci", "new", "app"), Stamp: 6}, // a revocation
	}
}

// Forgeries returns the forgeries that must be refused. They change a backup of the state after
// Fixture.
func Forgeries() []Forgery {
	edit := func(name string, kind keys.Kind, change func(proto.Message)) Forgery {
		return Forgery{name, func(t testing.TB, f *File) { t.Helper(); f.Edit(t, kind, change) }}
	}
	drop := func(name string, kind keys.Kind) Forgery {
		return Forgery{name, func(t testing.TB, f *File) { t.Helper(); f.drop(t, kind) }}
	}
	put := func(name string, key []byte, m proto.Message) Forgery {
		return Forgery{name, func(t testing.TB, f *File) {
			t.Helper()
			value := []byte{1}
			if m != nil {
				value = encode(t, m)
			}
			f.put(key, value)
		}}
	}
	return []Forgery{
		{"an index that no cluster reaches", func(_ testing.TB, f *File) { f.Header.Index = 1 << 62 }},
		{"more keys in the header", func(_ testing.TB, f *File) { f.Header.Keys += 1 << 60 }},
		{"fewer services in the header", func(_ testing.TB, f *File) { f.Header.Services = 0 }},
		edit("a time near the maximum", keys.KindTime, func(m proto.Message) { m.(*record.Time).Now = 1<<63 - 10 }),
		edit("a time after the deadlines of live records", keys.KindTime, func(m proto.Message) {
			m.(*record.Time).Now, m.(*record.Time).Swept = 120e9, 120e9
		}),
		edit("a time two years after the deadlines", keys.KindTime, func(m proto.Message) {
			m.(*record.Time).Now += 2 * 365 * 24 * 3600e9
		}),
		edit("keys that have expired beyond the time", keys.KindTime, func(m proto.Message) {
			m.(*record.Time).SweptKeys = 1 << 60
		}),
		edit("a session of 2^50 keys", keys.KindSession, func(m proto.Message) { m.(*record.Session).Held = 1 << 50 }),
		edit("a session of one key too few", keys.KindSession, func(m proto.Message) { m.(*record.Session).Held-- }),
		edit("a queue of 2^40 results", keys.KindIdempotencyWindow, func(m proto.Message) {
			m.(*record.IdempotencyWindow).Count = 1 << 40
		}),
		edit("a queue of fewer bytes", keys.KindIdempotencyWindow, func(m proto.Message) {
			m.(*record.IdempotencyWindow).Bytes--
		}),
		edit("a queue that begins elsewhere", keys.KindIdempotencyWindow, func(m proto.Message) {
			m.(*record.IdempotencyWindow).First++
		}),
		edit("a result that cannot be decoded", keys.KindIdempotency, func(m proto.Message) {
			m.(*record.Idempotency).Result = []byte{0xff}
		}),
		edit("a check without an interval", keys.KindService, func(m proto.Message) {
			m.(*record.Service).Checks[0].Interval = 0
		}),
		edit("a service of another name", keys.KindService, func(m proto.Message) {
			m.(*record.Service).Name = "other"
		}),
		edit("a service with a lease and no TTL", keys.KindService, func(m proto.Message) {
			m.(*record.Service).Ttl = 0
		}),
		edit("a key with a future index", keys.KindKV, func(m proto.Message) { m.(*record.KV).ModifyIndex = 1 << 62 }),
		edit("a key that was never created", keys.KindKV, func(m proto.Message) { m.(*record.KV).CreateIndex = 0 }),
		edit("a key locked by a missing session", keys.KindKV, func(m proto.Message) {
			m.(*record.KV).Session = "nobody"
		}),
		edit("a key with a deadline that is in no index", keys.KindKV, func(m proto.Message) {
			m.(*record.KV).Deadline = 90e9
		}),
		edit("a value too large", keys.KindKV, func(m proto.Message) {
			m.(*record.KV).Value = make([]byte, keys.MaxValueLen+1)
		}),
		edit("a node of another id", keys.KindNode, func(m proto.Message) { m.(*record.Node).Id = "other" }),
		edit("a slot of events without an owner", keys.KindUserEvent, func(m proto.Message) {
			m.(*record.UserEvent).Slots = []byte{0, 1}
		}),
		drop("no queue", keys.KindIdempotencyWindow),
		drop("a queue entry missing", keys.KindIdempotencyQueue),
		drop("a result missing", keys.KindIdempotency),
		drop("a deadline missing", keys.KindDue),
		drop("a lease missing", keys.KindLease),
		drop("a held key missing", keys.KindHeld),
		drop("a session missing", keys.KindSession),
		edit("a million tokens", keys.KindACL, func(m proto.Message) { m.(*record.Acl).Tokens = 1_000_000 }),
		edit("a policy that cannot be read", keys.KindACLPolicy, func(m proto.Message) {
			m.(*record.AclPolicy).Rules = `{"keys":{"":"all"}}`
		}),
		edit("a token without a secret", keys.KindACLToken, func(m proto.Message) {
			m.(*record.AclToken).Sha256 = nil
		}),
		edit("a token that never expires and has a deadline", keys.KindACLToken, func(m proto.Message) {
			m.(*record.AclToken).Deadline = 0
		}),
		edit("a token with a future index", keys.KindACLToken, func(m proto.Message) {
			m.(*record.AclToken).ModifyIndex = 1 << 62
		}),
		edit("a token with a huge author", keys.KindACLToken, func(m proto.Message) {
			m.(*record.AclToken).Author = string(make([]byte, 1000))
		}),
		edit("a token with too many sign-outs", keys.KindACLToken, func(m proto.Message) {
			m.(*record.AclToken).SignedOut = make([]int64, 1000)
		}),
		edit("a token without a name", keys.KindACLToken, func(m proto.Message) { m.(*record.AclToken).Name = "" }),
		edit("an owner too long", keys.KindSession, func(m proto.Message) {
			m.(*record.Session).Owner = strings.Repeat("o", acl.MaxNameLen+1)
		}),
		edit("a login rule that requires nothing", keys.KindACLLoginRule, func(m proto.Message) {
			m.(*record.AclLoginRule).Rule = "{}"
		}),
		edit("a login rule that hides its policies", keys.KindACLLoginRule, func(m proto.Message) {
			m.(*record.AclLoginRule).Policies = nil
		}),
		edit("a login rule with a future index", keys.KindACLLoginRule, func(m proto.Message) {
			m.(*record.AclLoginRule).ModifyIndex = 1 << 62
		}),
		edit("a revocation of future sessions", keys.KindRevoked, func(m proto.Message) {
			m.(*record.Lease).RevokedAt = 1 << 62
		}),
		drop("a login rule missing", keys.KindACLLoginRule),
		drop("a revocation missing", keys.KindRevoked),
		drop("tokens without a count", keys.KindACL),
		drop("a policy missing", keys.KindACLPolicy),
		put("a built-in policy", keys.ACLPolicyKey("management"),
			&record.AclPolicy{Rules: "{}", CreateIndex: 1, ModifyIndex: 1}),
		put("one more token", keys.ACLTokenKey("u"), &record.AclToken{
			Name:        "u",
			Sha256:      make([]byte, 32),
			Policies:    []string{"management"},
			CreateIndex: 1,
			ModifyIndex: 1,
		}),
		put("a deadline without a subject", keys.DueKey(90e9, []byte("ses:gone")), nil),
		put("a deadline that cannot be read", keys.DueKey(90e9, []byte("x")), nil),
		put("a deadline in a thousand years", keys.GoneKey("a", "b"),
			&record.Lease{Deadline: 1 << 62, Indexed: 1 << 62}),
		edit("an output too long", keys.KindLease, func(m proto.Message) {
			m.(*record.Lease).Output = new(strings.Repeat("x", command.MaxCheckOutput+1))
		}),
		put("a key of unknown kind", []byte("sys:unknown"), nil),
		put("an empty key", keys.KVKey(nil), &record.KV{CreateIndex: 1, ModifyIndex: 1}),
		{"a key with its value behind other fields", func(t testing.TB, f *File) {
			t.Helper()
			r := &f.Records[f.find(t, keys.KindKV, nil)]
			kv := new(record.KV)
			if err := keys.DecodeRecord(r.Value, kv); err != nil {
				t.Fatal(err)
			}
			value := encode(t, &record.KV{Value: kv.Value})
			kv.Value = nil
			r.Value = append(encode(t, kv), value[1:]...) // without its format
		}},
		{"a key of unknown fields", func(t testing.TB, f *File) {
			t.Helper()
			r := &f.Records[f.find(t, keys.KindKV, func(m proto.Message) bool { return m.(*record.KV).Session == "" })]
			r.Value = protowire.AppendTag(r.Value, 1000, protowire.BytesType)
			r.Value = protowire.AppendBytes(r.Value, make([]byte, 10_000))
		}},
		{"a record that cannot be read", func(_ testing.TB, f *File) { f.put(keys.KVKey([]byte("x")), []byte{9}) }},
	}
}
