// Package fsmtest is the test kit of the state machine: a machine on a real engine, a generator of
// commands, and a model of their expected effects.
//
// This package is not meant for other modules: its API may change in any release.
package fsmtest

import (
	"cmp"
	"context"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/logformat"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
)

// Machine is a state machine and the log it was given.
type Machine struct {
	*fsm.FSM
	DB      *mvcc.DB
	Metrics *prometheus.Registry
	t       testing.TB
	// Log is every entry made by Entry, in order; Log[i] has index i+1.
	Log []*raft.Log
}

// New makes a machine on an engine in memory, closed at the end of the test.
func New(t testing.TB) *Machine {
	t.Helper()
	return Open(t, mvcc.Options{InMemory: true})
}

// Open makes a machine on the engine that the options name.
func Open(t testing.TB, o mvcc.Options) *Machine {
	t.Helper()
	reg := prometheus.NewRegistry()
	o.Registerer = reg
	o.RangeAfter = cmp.Or(o.RangeAfter, 2) // use range tombstones although a test has few keys
	db, err := mvcc.Open(o, hclog.NewNullLogger())
	if err != nil {
		t.Fatalf("opening engine: %v", err)
	}
	m := &Machine{DB: db, Metrics: reg, t: t}
	m.FSM, err = fsm.New(db, hclog.NewNullLogger(), reg)
	if err != nil {
		t.Fatalf("making state machine: %v", err)
	}
	t.Cleanup(m.Stop)
	return m
}

// Stop closes the machine and its engine; a second time does nothing.
func (m *Machine) Stop() {
	if m.DB == nil {
		return
	}
	m.FSM.Close()
	if err := m.DB.Close(); err != nil {
		m.t.Errorf("closing engine: %v", err)
	}
	m.DB = nil
}

// nextIndex returns the index of the next entry. As in a cluster, the log continues after the index
// of a restore.
func (m *Machine) nextIndex() uint64 {
	n := len(m.Log)
	if restored := m.RestoreIndex(); restored > 0 && n > 0 {
		return max(restored, m.Log[n-1].Index) + 1
	}
	return uint64(n + 1)
}

// Entry validates and encodes a command and gives it the next index.
func (m *Machine) Entry(c Command) *raft.Log {
	m.t.Helper()
	l := &raft.Log{
		Index:      m.nextIndex(),
		Term:       1,
		Type:       raft.LogCommand,
		Data:       MustEncode(m.t, c),
		Extensions: c.Extensions(),
	}
	m.Log = append(m.Log, l)
	return l
}

// Raw returns a log entry with the next index and a stamp.
func (m *Machine) Raw(b []byte, stamp int64) *raft.Log {
	l := &raft.Log{
		Index:      m.nextIndex(),
		Term:       1,
		Type:       raft.LogCommand,
		Data:       b,
		Extensions: command.Stamp{Cluster: stamp}.Encode(),
	}
	m.Log = append(m.Log, l)
	return l
}

// Skip returns a configuration entry with the next index.
func (m *Machine) Skip() *raft.Log {
	l := &raft.Log{Index: m.nextIndex(), Term: 1, Type: raft.LogConfiguration}
	m.Log = append(m.Log, l)
	return l
}

// Do applies one command as the next entry and returns its result.
func (m *Machine) Do(c Command) *command.Result {
	m.t.Helper()
	return m.Apply(m.Entry(c)).(*command.Result)
}

// At applies a message as the next entry, stamped with a cluster time.
func (m *Machine) At(now time.Duration, t command.Type, msg proto.Message) *command.Result {
	m.t.Helper()
	return m.Do(Command{Type: t, Message: msg, Stamp: int64(now)})
}

// Tick applies ticks at a cluster time until nothing is due, and returns how many
// records they ended.
func (m *Machine) Tick(now time.Duration) (ended uint64) {
	m.t.Helper()
	for {
		res := m.At(now, command.Type_TYPE_TICK, &command.Tick{})
		ended += res.Count
		if !res.More {
			return ended
		}
	}
}

// Txn applies a transaction without compares.
func (m *Machine) Txn(ops ...*command.Op) *command.Result {
	m.t.Helper()
	return m.Do(Command{Type: command.Type_TYPE_TXN, Message: &command.Txn{Then: ops}})
}

// SweptKeys waits until the engine has swept all deleted prefixes and returns its count of keys.
func (m *Machine) SweptKeys() uint64 {
	m.t.Helper()
	if err := m.DB.Store().WaitSwept(m.t.Context()); err != nil {
		m.t.Fatal(err)
	}
	return m.DB.Counts().Keys
}

// MustDigest is the digest of the whole state at an index.
func (m *Machine) MustDigest(index uint64) [32]byte {
	m.t.Helper()
	sum, _, err := m.DB.Digest(context.Background(), index)
	if err != nil {
		m.t.Fatalf("digest at %d: %v", index, err)
	}
	return sum
}

// Command is a proposal.
type Command struct {
	Type    command.Type
	Message proto.Message
	// Key is the idempotency key, if not empty.
	Key string
	// Client is the sender. The command's idempotency result counts towards its share.
	Client string
	// Quota is that of the registry; 0 = none.
	Quota uint64
	// Request is command.Header.Request.
	Request []byte
	// Token, TokenVersion and Operator are those of command.Header. Without the first two the
	// command is a write that needs no token, so its header always has Operator.
	Token        string
	TokenVersion uint64
	Operator     bool
	// StatedName is command.Header.StatedName.
	StatedName string
	// Stamp is the entry's cluster time; 0 = it has none.
	Stamp int64
	// Wall is the entry's wall-clock time, in microseconds since 1970.
	Wall int64
}

// Extensions returns the extensions of the command's entry.
func (c Command) Extensions() []byte {
	if c.Stamp == 0 && c.Wall == 0 {
		return nil
	}
	return command.Stamp{Cluster: c.Stamp, Wall: c.Wall}.Encode()
}

// MustEncode validates a command and makes its bytes.
func MustEncode(t testing.TB, c Command) []byte {
	t.Helper()
	if err := command.Validate(c.Type, c.Message); err != nil {
		t.Fatalf("validating %v: %v", c.Message, err)
	}
	b, err := command.Encode(&command.Header{
		IdempotencyKey: c.Key, Client: c.Client, Request: c.Request, RegistryQuota: command.QuotaFor(c.Type, c.Quota),
		Token: c.Token, TokenVersion: c.TokenVersion, Operator: c.isOperator(), StatedName: c.StatedName,
	}, c.Type, c.Message)
	if err != nil {
		t.Fatalf("encoding %v: %v", c.Message, err)
	}
	return b
}

// ApplyIn applies logs in batches of the sizes that next returns, and returns the results.
func (m *Machine) ApplyIn(logs []*raft.Log, next func() int) []*command.Result {
	var results []*command.Result
	for len(logs) > 0 {
		n := min(max(next(), 1), len(logs))
		for _, a := range m.ApplyBatch(logs[:n]) {
			res, _ := a.(*command.Result)
			results = append(results, res)
		}
		logs = logs[n:]
	}
	return results
}

// Set makes a write of one key.
func Set(key, value string) *command.Op {
	return &command.Op{Kind: command.Op_SET, Key: []byte(key), Value: []byte(value)}
}

// Get makes a read.
func Get(key string) *command.Op { return &command.Op{Kind: command.Op_GET, Key: []byte(key)} }

// Delete makes a deletion of one key.
func Delete(key string) *command.Op { return &command.Op{Kind: command.Op_DELETE, Key: []byte(key)} }

// Add is an operation that adds to a key.
func Add(key string, delta int64) *command.Op {
	return &command.Op{Kind: command.Op_ADD, Key: []byte(key), Delta: delta}
}

// Guard is the comparison that holds while a key is locked with a fencing token.
func Guard(key string, token uint64) *command.Compare {
	return &command.Compare{
		Key:      []byte(key),
		Target:   command.Compare_LOCK_INDEX,
		Operator: command.Compare_EQUAL,
		Number:   token,
	}
}

// DeletePrefix makes a deletion of all keys with a prefix.
func DeletePrefix(prefix string) *command.Op {
	return &command.Op{Kind: command.Op_DELETE_PREFIX, Key: []byte(prefix)}
}

// CAS puts a condition on an operation.
func CAS(op *command.Op, index uint64) *command.Op {
	op.Cas = new(index)
	return op
}

// DropHistory returns the command that drops the history of a prefix, or with "" all of it.
func DropHistory(prefix string) Command {
	return Command{Type: command.Type_TYPE_HISTORY_DROP, Message: &command.HistoryDrop{Prefix: []byte(prefix)}}
}

// Raise returns the command that raises the log to the newest format. A new Machine has the first.
func Raise() Command {
	return Command{Type: command.Type_TYPE_FORMAT_RAISE, Message: &command.FormatRaise{Format: logformat.Newest}}
}
