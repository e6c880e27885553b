package fsm_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"

	. "github.com/neogan74/konsul/fsm/fsmtest"
	"github.com/neogan74/konsul/internal/logformat"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/internal/snapshot"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

// largestService returns an instance with as many checks and bytes as one may have.
func largestService(id string) *record.Service {
	m := &record.Service{Name: "web", Id: id, Ttl: int64(time.Minute)}
	for i := range command.MaxChecks {
		m.Checks = append(m.Checks, &record.Check{Id: fmt.Sprint(i), Kind: record.Check_TTL, Ttl: int64(time.Minute), Status: record.Status_PASSING})
	}
	m.Data = make([]byte, command.MaxServiceBytes-2048)
	return m
}

func largestPolicy(name string) *command.Acl {
	rules := `{"keys":{"` + strings.Repeat("k", command.MaxRulesBytes-20) + `":"read"}}`
	return &command.Acl{Step: command.Acl_SET_POLICY, Id: name, Description: strings.Repeat("d", command.MaxDescriptionLen), Rules: rules}
}

// manyServices registers more instances than one entry may end.
func manyServices(m *Machine) {
	for i := range command.MaxExpiriesPerTick + 10 {
		s := largestService(fmt.Sprint(i))
		s.Data = nil
		m.At(1, command.Type_TYPE_SERVICE_SET, s)
	}
}

// heavy lists for each kind of entry the most expensive commands, each with the state before it.
var heavy = map[command.Type][]struct {
	before func(m *Machine)
	m      proto.Message
}{
	command.Type_TYPE_TXN: {
		{m: &command.Txn{Then: func() (ops []*command.Op) { // the longest keys, with a deadline each
			for i := range 250 {
				op := Set(fmt.Sprint(i)+strings.Repeat("k", command.MaxKeyLen-3), "")
				op.Ttl = int64(time.Minute)
				ops = append(ops, op)
			}
			return ops
		}()}},
		{m: &command.Txn{Then: func() (ops []*command.Op) { // the most keys
			for i := range command.MaxOps {
				op := Set(fmt.Sprint("k", i), "v")
				op.Ttl = int64(time.Minute)
				ops = append(ops, op)
			}
			return ops
		}()}},
		{func(m *Machine) { holdLarge(m, &command.SessionCreate{Id: "s"}, 16) },
			&command.Txn{Then: func() (ops []*command.Op) { // the most bytes rewritten
				for i := range 16 {
					ops = append(ops, release(fmt.Sprintf("large/%04d", i), "s"))
				}
				return ops
			}()}},
	},
	command.Type_TYPE_TICK: {
		{func(m *Machine) { manyServices(m) }, &command.Tick{}},
		{func(m *Machine) {
			holdLarge(m, &command.SessionCreate{Id: "s", Ttl: int64(time.Second)}, 20)
		}, &command.Tick{}},
	},
	command.Type_TYPE_SERVICE_DELETE: {{func(m *Machine) { manyServices(m) }, &command.ServiceDelete{Name: "web"}}},
	command.Type_TYPE_SESSION_DESTROY: {{func(m *Machine) {
		holdLarge(m, &command.SessionCreate{Id: "s", LockDelay: int64(time.Minute)}, 20)
	}, &command.SessionDestroy{Id: "s"}}},
	command.Type_TYPE_SERVICE_SET: {{func(m *Machine) { m.At(1, command.Type_TYPE_SERVICE_SET, largestService("a")) }, largestService("a")}},
	command.Type_TYPE_CHECK_UPDATE: {{func(m *Machine) { m.At(1, command.Type_TYPE_SERVICE_SET, largestService("a")) },
		&command.CheckUpdate{Service: "web", Instance: "a", Id: "1", Status: record.Status_WARNING, Output: strings.Repeat("o", command.MaxCheckOutput)}}},
	command.Type_TYPE_HEARTBEAT: {{func(m *Machine) { m.At(1, command.Type_TYPE_SERVICE_SET, largestService("a")) }, &command.Heartbeat{Name: "web", Id: "a"}}},
	command.Type_TYPE_CHECK_SET: {{m: &command.CheckSet{Node: "n", Check: &record.Check{Id: "c", Kind: record.Check_HTTP, Interval: int64(time.Second), Timeout: int64(time.Second),
		Target: "http://h/" + strings.Repeat("p", command.MaxTargetLen-9)}}}},
	command.Type_TYPE_CHECK_DELETE: {{func(m *Machine) {
		m.At(1, command.Type_TYPE_CHECK_SET, &command.CheckSet{Node: "n", Check: &record.Check{Id: "c", Kind: record.Check_TTL, Ttl: int64(time.Second), Status: record.Status_PASSING}})
	}, &command.CheckDelete{Node: "n", Id: "c"}}},
	command.Type_TYPE_SESSION_CREATE: {{m: &command.SessionCreate{Id: strings.Repeat("s", command.MaxNameLen), Ttl: int64(time.Second)}}},
	command.Type_TYPE_SESSION_RENEW: {{func(m *Machine) {
		session(m, 1, &command.SessionCreate{Id: "s", Ttl: int64(time.Second)})
	},
		&command.SessionRenew{Id: "s"}}},
	command.Type_TYPE_CLUSTER_INIT:  {{m: &command.ClusterInit{ClusterId: strings.Repeat("c", command.MaxNodeIDLen)}}},
	command.Type_TYPE_MEMBER_SET:    {{m: &command.MemberSet{Id: "n", RaftAddress: strings.Repeat("a", command.MaxAddressLen)}}},
	command.Type_TYPE_MEMBER_REMOVE: {{m: &command.MemberRemove{Id: "n"}}},
	command.Type_TYPE_FORMAT_RAISE:  {{m: &command.FormatRaise{Format: logformat.Newest}}},
	command.Type_TYPE_BACKUP_MARK:   {{func(m *Machine) { m.Txn(Set("k", "v")) }, &command.BackupMark{Full: 1}}},
	command.Type_TYPE_HISTORY_DROP:  {{func(m *Machine) { m.Txn(Set("k", "v")) }, &command.HistoryDrop{}}},
	command.Type_TYPE_ACL: {
		{m: largestPolicy("p")},
		{func(m *Machine) { // all tokens are read
			m.At(1, command.Type_TYPE_ACL, largestPolicy("p"))
			names := make([]string, command.MaxTokenPolicies)
			for i := range names {
				names[i] = fmt.Sprint(i, strings.Repeat("n", command.MaxNameLen-2))
				m.At(1, command.Type_TYPE_ACL, &command.Acl{Step: command.Acl_SET_POLICY, Id: names[i], Rules: "{}"})
			}
			tokens := testkit.Size(100, command.MaxTokens) // their number affects only the memory
			applyAll(m, tokens, func(i int) *command.Acl { return tokenOf(fmt.Sprint(i), 0, names...) })
		}, &command.Acl{Step: command.Acl_DELETE_POLICY, Id: "p"}},
		{func(m *Machine) { manyLogins(m, testkit.Size(100, command.MaxTokens/2)) }, LoginRule("ci", "b", acl.ReadOnly)},
	},
	command.Type_TYPE_BATCH: {
		{m: &command.Batch{Parts: func() (parts []*command.Part) { // the most instances and checks
			for i := range command.MaxParts {
				s := largestService(fmt.Sprint(i))
				s.Data = nil
				parts = append(parts, &command.Part{ServiceSet: s})
			}
			return parts
		}()}},
		{m: &command.Batch{Parts: func() (parts []*command.Part) { // the most bytes
			for i := range command.MaxEntryBytes/command.MaxServiceBytes - 1 {
				parts = append(parts, &command.Part{ServiceSet: largestService(fmt.Sprint(i))})
			}
			return parts
		}()}},
	},
	command.Type_TYPE_NODE_SET: {{m: &record.Node{Id: "n", Name: "n", Meta: func() (meta []*record.Pair) {
		for i := range command.MaxMeta {
			meta = append(meta, &record.Pair{Key: fmt.Sprintf("%0*d", command.MaxMetaKeyLen, i), Value: strings.Repeat("v", command.MaxMetaValueLen)})
		}
		return meta
	}()}}},
	command.Type_TYPE_NODE_DELETE: {{func(m *Machine) { m.At(1, command.Type_TYPE_NODE_SET, &record.Node{Id: "n", Name: "n"}) }, &command.NodeDelete{Id: "n"}}},
	command.Type_TYPE_USER_EVENT:  {{m: &command.UserEvent{Id: "e", Name: "e", Payload: make([]byte, command.MaxEventPayload), Recipients: make([]uint64, command.MaxEventRecipients)}}},
	command.Type_TYPE_RESTORE: {{func(m *Machine) {
		m.Do(Command{Type: command.Type_TYPE_RESTORE, Message: &command.Restore{Step: command.Restore_BEGIN, Id: "r", Node: "n"}})
	}, &command.Restore{Step: command.Restore_CHUNK, Id: "r", Data: make([]byte, 512<<10)}}},
}

// The largest entries of each kind stay within the bounds of the table.
func TestEntriesKeepTheirBounds(t *testing.T) {
	testkit.Long(t)
	for ct, bound := range fsm.AllBounds() {
		if len(heavy[ct]) == 0 {
			t.Errorf("%v: this test has no entry of this kind", ct)
		}
		for i, c := range heavy[ct] {
			t.Run(fmt.Sprint(ct, i), func(t *testing.T) {
				bubble.Serial(t, func(t *testing.T) {
					m := New(t)
					if c.before != nil {
						c.before(m)
					}
					took := measureEntry(t, m, ct, c.m)
					t.Logf("%+v of %+v", took, bound)
					if took.Memory > bound.Memory && !testkit.Race() { // the race detector allocates more
						t.Errorf("allocates %d bytes, and its bound is %d", took.Memory, bound.Memory)
					}
					if took.Records > bound.Records || took.Writes > bound.Writes || took.Result > bound.Result {
						t.Errorf("takes %+v, and its bounds are %+v", took, bound)
					}
				})
			})
		}
	}
}

// measureEntry applies one entry and returns what it took. It must run in a bubble.
func measureEntry(t *testing.T, m *Machine, ct command.Type, message proto.Message) fsm.Bounds {
	t.Helper()
	l := m.Entry(Command{Type: ct, Message: message, Stamp: int64(time.Hour), Wall: 1})
	// TotalAlloc counts the whole process, including Badger's flushes and compactions of earlier
	// writes. Wait for the running ones. A timer starts the next, and the bubble's clock stands
	// still during Apply.
	synctest.Wait()
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	res := m.Apply(l).(*command.Result)
	synctest.Wait() // a flush that the entry itself has caused counts completely
	runtime.ReadMemStats(&after)
	records, size := writtenAt(t, m, l.Index)
	if res.Code != command.Result_OK || (records == 0 && ct != command.Type_TYPE_MEMBER_REMOVE && ct != command.Type_TYPE_FORMAT_RAISE) {
		t.Fatalf("%v, %d records", res.Code, records)
	}
	return fsm.Bounds{Records: records, Writes: size, Memory: int(after.TotalAlloc - before.TotalAlloc), Result: proto.Size(res)}
}

// writtenAt returns the number and the bytes of the records that the newest entry has written. It
// reads an increment, because the history lacks most internal records.
func writtenAt(t *testing.T, m *Machine, index uint64) (records, size int) {
	t.Helper()
	require.NoError(t, m.DB.WaitSwept(t.Context()))
	view, err := m.DB.Snapshot(index)
	require.NoError(t, err)
	defer view.Close()
	var file bytes.Buffer
	_, err = view.WriteTo(t.Context(), &file, snapshot.Header{Since: index - 1})
	require.NoError(t, err)
	increment, err := snapshot.NewReader(&file)
	require.NoError(t, err)
	for {
		r, err := increment.Next()
		if errors.Is(err, io.EOF) {
			return records, size
		}
		require.NoError(t, err)
		if r.Version == index {
			records++
			size += len(r.Key) + len(r.Value)
		}
	}
}

// An entry without a handler would stop every replica.
func TestEveryTypeHasAHandler(t *testing.T) {
	handled := fsm.AllBounds()
	for n, name := range command.Type_name {
		if _, ok := handled[command.Type(n)]; !ok && command.Type(n) != command.Type_TYPE_UNSPECIFIED {
			t.Errorf("%s has no handler in table.go", name)
		}
	}
}

func TestNoEntryWithoutABound(t *testing.T) {
	defer func() {
		if recover() == nil {
			t.Error("a kind of entry was registered without a bound")
		}
	}()
	fsm.RegisterWithout()
}
