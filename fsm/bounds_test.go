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

// bounds limits the cost of applying one entry of a kind, for any state. Entries are applied one
// after the other, so a large one delays all others. TestEntriesKeepTheirBounds applies the
// largest that the limits allow.
type bounds struct {
	// records is the number of stored records that are changed. Together with writes it bounds the
	// time: about 10 us for each record and 10 ms for each MB.
	records int
	// writes is the size of these records, and so of the events for watchers, in
	// bytes.
	writes int
	// memory is the number of allocated bytes, garbage included.
	memory int
	// result is the size of the Result, in bytes.
	result int
	// except describes the exceptions from these bounds, if there are any.
	except string
}

var (
	// ofOne is for entries that change a few small records.
	ofOne = bounds{records: 8, writes: 16 << 10, memory: 4 << 20, result: 256}
	// ofService is for entries that change an instance, its checks and their
	// leases.
	ofService = bounds{
		records: 4 + 4*(command.MaxChecks+1),
		writes:  4 * command.MaxServiceBytes,
		memory:  8 << 20,
		result:  256,
	}
	// ofMany is for entries that end many records: MaxExpiriesPerTick of them, each with its
	// leases, or as many as exceed MaxStoredBytes.
	ofMany = bounds{
		records: command.MaxExpiriesPerTick * (5 + 2*(command.MaxChecks+1)),
		writes:  4 * command.MaxStoredBytes, memory: 256 << 20, result: 256,
	}
	// ofTxn is for transactions: the size of the entry, and MaxStoredBytes. The history reads
	// the old and the new form of each large record once more.
	ofTxn = bounds{
		records: 8 * command.MaxOps, writes: 8*command.MaxEntryBytes + command.MaxStoredBytes,
		memory: 192 << 20, result: command.MaxResultBytes + 256*command.MaxOps,
		except: "for the head of a large record the engine may have to read all of it",
	}
	// ofNode is for the record of a node, with its addresses and meta.
	ofNode = bounds{records: 3, writes: 4 * command.MaxServiceBytes, memory: 8 << 20, result: 256}
	// ofBatch is for one transaction and instances of services, in one entry.
	ofBatch = bounds{
		records: ofTxn.records + command.MaxParts*ofService.records,
		writes:  ofTxn.writes + command.MaxParts*ofService.writes,
		memory:  2 * ofTxn.memory,
		result:  ofTxn.result + 256*command.MaxParts,
	}
	// ofDrop is for the lists of dropped prefixes and of log events, and the records of deletions.
	ofDrop = bounds{
		records: ofOne.records,
		writes:  (command.MaxDroppedPrefixes + record.MaxLogEvents + 16) * command.MaxKeyLen,
		memory:  16 << 20,
		result:  ofOne.result,
	}
	// ofUserEvent is for an event with its recipients, which take 8 bytes each.
	ofUserEvent = bounds{
		records: ofOne.records,
		writes:  ofOne.writes + 8*command.MaxEventRecipients,
		memory:  ofOne.memory,
		result:  ofOne.result,
	}
	// ofACL is for changes of policies, tokens and login rules. They may read all tokens, and the
	// change of a login rule removes the rule's tokens with their deadlines.
	ofACL = bounds{
		records: 8 + 2*command.MaxTokens + 3*acl.MaxDenied,
		writes:  2*command.MaxRulesBytes + 128*command.MaxTokens,
		memory:  256 << 20,
		result:  512,
	}

	ofRestore = bounds{
		records: 2, writes: command.MaxEntryBytes, memory: 8 << 20, result: 256,
		except: "COMMIT writes an engine of the backup's size, a block at a time; " +
			"BEGIN and ABORT delete a record for each 512 KiB of the last one",
	}
)

var allBounds = map[command.Type]bounds{
	command.Type_TYPE_TXN:             ofTxn,
	command.Type_TYPE_CLUSTER_INIT:    ofOne,
	command.Type_TYPE_MEMBER_SET:      ofOne,
	command.Type_TYPE_MEMBER_REMOVE:   ofOne,
	command.Type_TYPE_TICK:            ofMany,
	command.Type_TYPE_SERVICE_SET:     ofService,
	command.Type_TYPE_SERVICE_DELETE:  ofMany,
	command.Type_TYPE_HEARTBEAT:       ofOne,
	command.Type_TYPE_CHECK_SET:       ofOne,
	command.Type_TYPE_CHECK_DELETE:    ofOne,
	command.Type_TYPE_CHECK_UPDATE:    ofService,
	command.Type_TYPE_SESSION_CREATE:  ofOne,
	command.Type_TYPE_SESSION_RENEW:   ofOne,
	command.Type_TYPE_SESSION_DESTROY: ofMany,
	command.Type_TYPE_FORMAT_RAISE:    ofOne,
	command.Type_TYPE_BACKUP_MARKER:   ofOne,
	command.Type_TYPE_ACL:             ofACL,
	command.Type_TYPE_RESTORE:         ofRestore,
	command.Type_TYPE_BATCH:           ofBatch,
	command.Type_TYPE_BULK:            ofTxn,
	command.Type_TYPE_NODE_SET:        ofNode,
	command.Type_TYPE_NODE_DELETE:     ofOne,
	command.Type_TYPE_USER_EVENT:      ofUserEvent,
	command.Type_TYPE_HISTORY_DROP:    ofDrop,
	command.Type_TYPE_LOCK_DELAY_END:  ofMany,
}

// largestService returns an instance with as many checks and bytes as one may have.
func largestService(id string) *record.Service {
	m := &record.Service{Name: "web", Id: id, Ttl: int64(time.Minute)}
	for i := range command.MaxChecks {
		m.Checks = append(m.Checks, &record.Check{
			Id:     fmt.Sprint(i),
			Kind:   record.Check_TTL,
			Ttl:    int64(time.Minute),
			Status: record.Status_PASSING,
		})
	}
	m.Data = make([]byte, command.MaxServiceBytes-2048)
	return m
}

func largestPolicy(name string) *command.Acl {
	rules := `{"keys":{"` + strings.Repeat("k", command.MaxRulesBytes-20) + `":"read"}}`
	return &command.Acl{
		Step:        command.Acl_SET_POLICY,
		Id:          name,
		Description: strings.Repeat("d", command.MaxDescriptionLen),
		Rules:       rules,
	}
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
	command.Type_TYPE_BULK: {
		{m: &command.Bulk{Parts: func() (parts []*command.Txn) { // the most parts
			for i := range command.MaxOps {
				op := Set(fmt.Sprint("k", i), "v")
				op.Ttl = int64(time.Minute)
				parts = append(parts, txnOf(op))
			}
			return parts
		}()}},
		{
			setLargest,
			&command.Bulk{Parts: append([]*command.Txn{txnOf(Set("k", "v"))}, comparesOfLargest(command.MaxOps-1)...)},
		},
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
	command.Type_TYPE_LOCK_DELAY_END: {{manyDelays, &command.LockDelayEnd{Prefix: true}}},
	command.Type_TYPE_SERVICE_SET: {
		{func(m *Machine) { m.At(1, command.Type_TYPE_SERVICE_SET, largestService("a")) }, largestService("a")},
	},
	command.Type_TYPE_CHECK_UPDATE: {{func(m *Machine) { m.At(1, command.Type_TYPE_SERVICE_SET, largestService("a")) },
		&command.CheckUpdate{
			Service:  "web",
			Instance: "a",
			Id:       "1",
			Status:   record.Status_WARNING,
			Output:   strings.Repeat("o", command.MaxCheckOutput),
		}}},
	command.Type_TYPE_HEARTBEAT: {
		{
			func(m *Machine) { m.At(1, command.Type_TYPE_SERVICE_SET, largestService("a")) },
			&command.Heartbeat{Name: "web", Id: "a"},
		},
	},
	command.Type_TYPE_CHECK_SET: {
		{
			m: &command.CheckSet{
				Node: "n",
				Check: &record.Check{
					Id:       "c",
					Kind:     record.Check_HTTP,
					Interval: int64(time.Second),
					Timeout:  int64(time.Second),
					Target:   "http://h/" + strings.Repeat("p", command.MaxTargetLen-9),
				},
			},
		},
	},
	command.Type_TYPE_CHECK_DELETE: {{func(m *Machine) {
		m.At(1, command.Type_TYPE_CHECK_SET, &command.CheckSet{
			Node: "n",
			Check: &record.Check{
				Id:     "c",
				Kind:   record.Check_TTL,
				Ttl:    int64(time.Second),
				Status: record.Status_PASSING,
			},
		})
	}, &command.CheckDelete{Node: "n", Id: "c"}}},
	command.Type_TYPE_SESSION_CREATE: {
		{m: &command.SessionCreate{Id: strings.Repeat("s", command.MaxNameLen), Ttl: int64(time.Second)}},
	},
	command.Type_TYPE_SESSION_RENEW: {{func(m *Machine) {
		session(m, 1, &command.SessionCreate{Id: "s", Ttl: int64(time.Second)})
	},
		&command.SessionRenew{Id: "s"}}},
	command.Type_TYPE_CLUSTER_INIT: {{m: &command.ClusterInit{ClusterId: strings.Repeat("c", command.MaxNodeIDLen)}}},
	command.Type_TYPE_MEMBER_SET: {
		{m: &command.MemberSet{Id: "n", RaftAddress: strings.Repeat("a", command.MaxAddressLen)}},
	},
	command.Type_TYPE_MEMBER_REMOVE: {{m: &command.MemberRemove{Id: "n"}}},
	command.Type_TYPE_FORMAT_RAISE:  {{m: &command.FormatRaise{Format: logformat.Newest}}},
	command.Type_TYPE_BACKUP_MARKER: {{func(m *Machine) { m.Txn(Set("k", "v")) }, &command.BackupMarker{Full: 1}}},
	command.Type_TYPE_HISTORY_DROP:  {{dropMostPrefixes, &command.HistoryDrop{Prefix: []byte("k")}}},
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
		{
			func(m *Machine) { manyLogins(m, testkit.Size(100, command.MaxTokens/2)) },
			LoginRule("ci", "b", acl.ReadOnly),
		},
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
			meta = append(meta, &record.Pair{
				Key:   fmt.Sprintf("%0*d", command.MaxMetaKeyLen, i),
				Value: strings.Repeat("v", command.MaxMetaValueLen),
			})
		}
		return meta
	}()}}},
	command.Type_TYPE_NODE_DELETE: {
		{
			func(m *Machine) { m.At(1, command.Type_TYPE_NODE_SET, &record.Node{Id: "n", Name: "n"}) },
			&command.NodeDelete{Id: "n"},
		},
	},
	command.Type_TYPE_USER_EVENT: {
		{
			m: &command.UserEvent{
				Id:         "e",
				Name:       "e",
				Payload:    make([]byte, command.MaxEventPayload),
				Recipients: make([]uint64, command.MaxEventRecipients),
			},
		},
	},
	command.Type_TYPE_RESTORE: {{func(m *Machine) {
		m.Do(Command{
			Type:    command.Type_TYPE_RESTORE,
			Message: &command.Restore{Step: command.Restore_BEGIN, Id: "r", Node: "n"},
		})
	}, &command.Restore{Step: command.Restore_CHUNK, Id: "r", Data: make([]byte, 512<<10)}}},
}

// The largest entries of each kind stay within their bounds.
func TestEntriesKeepTheirBounds(t *testing.T) {
	testkit.Long(t)
	for ct, bound := range allBounds {
		bound.records++ // the entry's annotation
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
					if took.memory > bound.memory && !testkit.Race() { // the race detector allocates more
						t.Errorf("allocates %d bytes, and its bound is %d", took.memory, bound.memory)
					}
					if took.records > bound.records || took.writes > bound.writes || took.result > bound.result {
						t.Errorf("takes %+v, and its bounds are %+v", took, bound)
					}
				})
			})
		}
	}
}

// measureEntry applies one entry and returns what it took. It must run in a bubble.
func measureEntry(t *testing.T, m *Machine, ct command.Type, message proto.Message) bounds {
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
	if res.Code != command.Result_OK ||
		(records == 0 && ct != command.Type_TYPE_MEMBER_REMOVE && ct != command.Type_TYPE_FORMAT_RAISE) {
		t.Fatalf("%v, %d records", res.Code, records)
	}
	return bounds{
		records: records,
		writes:  size,
		memory:  int(after.TotalAlloc - before.TotalAlloc),
		result:  proto.Size(res),
	}
}

// writtenAt returns the number and the bytes of the records that the newest entry has written. It
// reads an increment, because the history lacks most internal records.
func writtenAt(t *testing.T, m *Machine, index uint64) (records, size int) {
	t.Helper()
	require.NoError(t, m.DB.Store().WaitSwept(t.Context()))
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

// An entry without a handler would stop every replica, and one without bounds could stall them.
func TestEveryTypeHasAHandler(t *testing.T) {
	for n, name := range command.Type_name {
		if ct := command.Type(n); ct != command.Type_TYPE_UNSPECIFIED {
			require.True(t, fsm.HasHandler(ct), "%s has no handler in table.go", name)
			require.NotZero(t, allBounds[ct], "%s is not in allBounds", name)
		}
	}
}
