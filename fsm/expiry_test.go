package fsm_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"

	. "github.com/neogan74/konsul/fsm/fsmtest"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/testkit"
)

func setTTL(key, value string, ttl time.Duration) *command.Op {
	op := Set(key, value)
	op.Ttl = int64(ttl)
	return op
}

func txnAt(m *Machine, at time.Duration, ops ...*command.Op) *command.Result {
	return m.At(at, command.Type_TYPE_TXN, &command.Txn{Then: ops})
}

func readKey(t *testing.T, m *Machine, key string) (KV, bool) {
	t.Helper()
	res := m.Txn(Get(key)).Results[0]
	return KV{
		Value:   string(res.Value),
		Create:  res.CreateIndex,
		Modify:  res.ModifyIndex,
		Lock:    res.LockIndex,
		Session: res.Session,
	}, res.Found
}

// A key expires the TTL of its last put after that put, as an ordinary deletion.
func TestKeyTTL(t *testing.T) {
	m := New(t)
	txnAt(m, time.Second, setTTL("a", "1", 10*time.Second), setTTL("b", "1", 10*time.Second),
		setTTL("c", "1", 10*time.Second))
	sub, err := m.Subscribe(fsm.Filter{}, 1)
	if err != nil {
		t.Fatal(err)
	}
	defer sub.Close()
	txnAt(m, 5*time.Second, Set("b", "for ever"), setTTL("c", "longer", 10*time.Second))
	m.Tick(11*time.Second - 1)
	if _, found := readKey(t, m, "a"); !found {
		t.Fatal("early")
	}
	if n := m.Tick(11 * time.Second); n != 1 {
		t.Fatalf("%d ended", n)
	}
	at := uint64(len(m.Log))
	events, _, err := sub.Next(t.Context())
	if err != nil || len(events) != 3 || !events[2].Deleted || string(events[2].Key) != "a" || events[2].Index != at {
		t.Fatalf("%v, %v", events, err)
	}
	if n := m.Tick(time.Hour); n != 1 {
		t.Fatalf("%d ended", n)
	}
	if _, found := readKey(t, m, "b"); !found {
		t.Fatal("a put without a ttl did not end the deadline")
	}
	if got := m.DB.Counts().Keys; got != 1 {
		t.Fatalf("%d keys counted", got)
	}
	wantNothingLeft(t, m)
}

// A reader that sees a deadline also sees the time at which it was set.
func TestTheClockMovesBeforeTheStateIsPublished(t *testing.T) {
	m := New(t)
	release := m.HoldClock()
	var applying sync.WaitGroup
	applying.Go(func() { txnAt(m, time.Hour, setTTL("a", "1", time.Second)) })
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if m.DB.WaitPublished(ctx, 1) == nil {
		t.Error("the state was published with the earlier time")
	}
	release()
	applying.Wait()
}

// A heartbeat does not change the index of deadlines: the next tick that finds the entry moves it.
// A shorter TTL moves it at once.
func TestOneEntryForEachDeadline(t *testing.T) {
	m := New(t)
	web := &record.Service{Name: "web", Id: "web", Ttl: int64(10 * time.Second)}
	wantDue := func(at time.Duration) {
		t.Helper()
		var due []string
		for _, line := range Dump(t, m.DB, m.DB.Published()) {
			if strings.HasPrefix(line, "sys:due:") {
				due = append(due, line)
			}
		}
		if want := fmt.Sprintf("sys:due:%d svc:web/web", at); len(due) != 1 || due[0] != want {
			t.Fatalf("the index has %q, want %q", due, want)
		}
		if got, ok := nextDeadline(t, m); !ok || got != int64(at) {
			t.Fatalf("the next deadline is %d, %v, want %d", got, ok, at)
		}
	}
	setService(m, 1, web)
	for i := range 5 {
		heartbeat(m, time.Duration(i)*time.Second, "web", "web")
		wantDue(10*time.Second + 1)
	}
	m.Tick(10 * time.Second)
	wantDue(10*time.Second + 1)
	m.Tick(11 * time.Second)
	wantDue(14 * time.Second) // 4 s + 10 s
	web.Ttl = int64(time.Second)
	setService(m, 11*time.Second, web)
	wantDue(12 * time.Second)
	web.Ttl = int64(time.Minute)
	setService(m, 11*time.Second, web)
	wantDue(12 * time.Second)
	m.Tick(12 * time.Second)
	wantDue(71 * time.Second)
	web.Ttl = 0
	setService(m, 12*time.Second, web)
	wantNoDeadline(t, m)
}

func wantNoDeadline(t *testing.T, m *Machine) {
	t.Helper()
	if at, ok := nextDeadline(t, m); ok {
		t.Fatalf("the next deadline is %d, but there is none", at)
	}
}

// 10,000 services that expire at once do so in ticks of a bounded size.
func TestTicksAreBounded(t *testing.T) {
	n := testkit.Size(2*command.MaxExpiriesPerTick+100, 10_000)
	m := New(t)
	for i := range n {
		setService(m, 1, &record.Service{Name: fmt.Sprint("s", i%7), Id: fmt.Sprint(i), Ttl: int64(time.Second)})
	}
	for left := uint64(n); left > 0; {
		res := m.At(time.Minute, command.Type_TYPE_TICK, &command.Tick{})
		want := min(left, command.MaxExpiriesPerTick)
		left -= want
		if res.Count != want || res.More != (left > 0) {
			t.Fatalf("a tick ended %d, more %v, with %d left", res.Count, res.More, left)
		}
		if at, ok := m.NextDeadline(); left > 0 && (!ok || at > int64(time.Minute)) {
			t.Fatalf("the next deadline is %d, %v", at, ok)
		}
	}
	if n := m.DB.Counts().Services; n != 0 {
		t.Fatalf("%d services are left", n)
	}
	if at, ok := nextDeadline(t, m); !ok || at != int64(time.Minute+keys.GoneFor) {
		t.Fatalf("the next deadline is %d, %v: not that of the markers", at, ok)
	}
	m.Tick(time.Minute + keys.GoneFor)
	wantNothingLeft(t, m)
}

func TestLeasesDoNotWaitForKeys(t *testing.T) {
	m := New(t)
	for txn := range 3 {
		var ops []*command.Op
		for i := range command.MaxExpiriesPerTick / 2 {
			ops = append(ops, setTTL(fmt.Sprint(txn, "/", i), "v", time.Second))
		}
		txnAt(m, 1, ops...)
	}
	setService(m, 1, &record.Service{Name: "web", Id: "web", Ttl: int64(2 * time.Second)})
	res := m.At(time.Minute, command.Type_TYPE_TICK, &command.Tick{})
	if n := m.DB.Counts().Services; n != 0 || res.Count != command.MaxExpiriesPerTick || !res.More {
		t.Fatalf("%d services are left after the first tick: %v", n, res)
	}
	m.Tick(time.Minute + keys.GoneFor)
	wantNothingLeft(t, m)
}

// An entry without a stamp, or with one older than the state's time, gets the state's time.
func TestTimeNeverGoesBack(t *testing.T) {
	m := New(t)
	txnAt(m, 10*time.Second, setTTL("a", "1", time.Second))
	txnAt(m, 0, setTTL("b", "1", time.Second))
	txnAt(m, 5*time.Second, setTTL("c", "1", time.Second))
	if n := m.Tick(5 * time.Second); n != 0 {
		t.Fatal("something expired in the past")
	}
	if n := m.Tick(0); n != 0 {
		t.Fatal("something expired at no time")
	}
	if at, _ := nextDeadline(t, m); at != int64(11*time.Second) {
		t.Fatalf("the next deadline is %d", at)
	}
	if n := m.Tick(11 * time.Second); n != 3 {
		t.Fatalf("%d ended", n)
	}
	// A put moves the time past a deadline, and a tick of an older leader finds it due.
	txnAt(m, 20*time.Second, setTTL("a", "1", time.Second))
	txnAt(m, 30*time.Second, setTTL("b", "1", time.Second))
	if n := m.Tick(15 * time.Second); n != 1 {
		t.Fatalf("%d ended", n)
	}
	if n := m.Tick(15 * time.Second); n != 0 {
		t.Fatal("it ended twice")
	}
	if stamp, _ := m.Clock(); stamp != int64(30*time.Second) {
		t.Fatalf("the clock says %d", stamp)
	}
	// A plain put does not use the time: it is in the clock, but not in the state.
	txnAt(m, 40*time.Second, Set("plain", "1"))
	view, err := m.DB.View()
	if err != nil {
		t.Fatal(err)
	}
	defer view.Close()
	if now, err := view.Time(); err != nil || now != int64(30*time.Second) {
		t.Fatalf("the state's time is %d, %v", now, err)
	}
	if stamp, _ := m.Clock(); stamp != int64(40*time.Second) {
		t.Fatalf("the clock says %d", stamp)
	}
	if now := m.ClusterTime(); now < int64(40*time.Second) || now > int64(41*time.Second) {
		t.Fatalf("cluster time is %d", now)
	}
	// A leader with only a snapshot continues from the state's time. Deadlines count from its
	// stamps, so no node may keep the later time.
	txnAt(m, 31*time.Second, Set("plain", "2"))
	if stamp, _ := m.Clock(); stamp != int64(31*time.Second) || m.StateTime() != int64(30*time.Second) {
		t.Fatalf("the clock says %d, and the state %d", stamp, m.StateTime())
	}
}

// Nothing ends before its deadline, and nothing is left of records that have ended.
func TestNeverEarlyAndNothingLeft(t *testing.T) {
	for seed := range testkit.Size[uint64](3, 6) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			const n = 1200
			h := newModelLog(t, 50+seed, n)
			m := New(t)
			m.ApplyIn(h.logs, h.sizes(seed, 9))
			m.Log = h.logs
			h.checkNeverEarly(t, m)
			h.checkNextDeadline(t, m)
			removeEverything(m, h)
			wantNothingLeft(t, m)
		})
	}
}

// checkNeverEarly uses only stamps, answers and the expiries that watchers see.
func (h modelLog) checkNeverEarly(t *testing.T, m *Machine) {
	t.Helper()
	type life struct{ begun, ttl int64 }
	services, newest, expired := map[string]life{}, int64(0), 0
	events := map[uint64][]fsm.Event{}
	sub, err := m.Subscribe(fsm.Filter{Services: true}, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer sub.Close()
	for complete := uint64(0); complete < h.lastServiceChange(); {
		var some []fsm.Event
		some, complete, err = sub.Next(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		for _, ev := range some {
			events[ev.Index] = append(events[ev.Index], ev)
		}
	}
	for i, l := range h.logs {
		stamp, _ := command.DecodeStamp(l.Extensions)
		newest = max(newest, stamp.Cluster)
		if h.want[i].GetCode() != command.Result_OK || h.want[i].GetIndex() != l.Index {
			continue
		}
		entry, err := command.Decode(l.Data)
		if err != nil {
			t.Fatal(err)
		}
		switch entry.Type {
		case command.Type_TYPE_SERVICE_SET:
			var s record.Service
			if err := command.Unmarshal(entry.Payload, &s); err != nil {
				t.Fatal(err)
			}
			services[s.Name+"/"+s.Id] = life{stamp.Cluster, s.Ttl}
		case command.Type_TYPE_HEARTBEAT:
			var s command.Heartbeat
			if err := command.Unmarshal(entry.Payload, &s); err != nil {
				t.Fatal(err)
			}
			services[s.Name+"/"+s.Id] = life{stamp.Cluster, services[s.Name+"/"+s.Id].ttl}
		case command.Type_TYPE_TICK:
			for _, ev := range events[l.Index] {
				lived := services[ev.Name+"/"+ev.ID]
				if ev.Deleted && (lived.ttl == 0 || newest < lived.begun+lived.ttl) {
					t.Fatalf("%s/%s ended at %d, renewed at %d for %d", ev.Name, ev.ID, newest, lived.begun, lived.ttl)
				}
				if ev.Deleted {
					expired++
				}
			}
		}
	}
	if expired < 10 {
		t.Fatalf("only %d services expired", expired)
	}
}

func (h modelLog) lastServiceChange() (last uint64) {
	for _, c := range h.model.Changes {
		if c.Service != "" {
			last = c.Index
		}
	}
	return last
}

// checkNextDeadline compares the next deadline with the complete index.
func (h modelLog) checkNextDeadline(t *testing.T, m *Machine) {
	t.Helper()
	want, found := int64(0), false
	for _, line := range Dump(t, m.DB, m.DB.Published()) {
		var at int64
		if _, err := fmt.Sscanf(line, "sys:due:%d ", &at); err == nil && (!found || at < want) {
			want, found = at, true
		}
	}
	if at, ok := nextDeadline(t, m); ok != found || at != want {
		t.Fatalf("the next deadline is %d, %v, want %d, %v", at, ok, want, found)
	}
}

// removeEverything deletes all there is, and lets the markers' time pass.
func removeEverything(m *Machine, h modelLog) {
	m.Txn(DeletePrefix(""))
	for _, s := range h.model.Registry.Services {
		m.Do(Command{Type: command.Type_TYPE_SERVICE_DELETE, Message: &command.ServiceDelete{Name: s.Name, Id: s.Id}})
	}
	for name := range h.model.Registry.Checks {
		node, id, _ := strings.Cut(name, "/")
		m.Do(Command{Type: command.Type_TYPE_CHECK_DELETE, Message: &command.CheckDelete{Node: node, Id: id}})
	}
	for id := range h.model.Registry.Sessions {
		m.Do(Command{Type: command.Type_TYPE_SESSION_DESTROY, Message: &command.SessionDestroy{Id: id}})
	}
	for id := range h.model.Registry.Nodes {
		m.Do(Command{Type: command.Type_TYPE_NODE_DELETE, Message: &command.NodeDelete{Id: id}})
	}
	for name := range h.model.ACL.LoginRules {
		access(m, 0, &command.Acl{Step: command.Acl_DELETE_LOGIN_RULE, Id: name})
	}
	for id := range h.model.ACL.Tokens { // before the policies that they have
		m.Do(Command{Type: command.Type_TYPE_ACL, Message: &command.Acl{Step: command.Acl_DELETE_TOKEN, Id: id}})
	}
	for name := range h.model.ACL.Policies {
		m.Do(Command{Type: command.Type_TYPE_ACL, Message: &command.Acl{Step: command.Acl_DELETE_POLICY, Id: name}})
	}
	stamp, _ := m.Clock()
	m.Tick(time.Duration(stamp) + 2*keys.GoneFor)
}

// At every index NextDeadline returns the earliest deadline, or a time before it.
func TestNextDeadlineIsNeverLate(t *testing.T) {
	const n = 800
	h := newModelLog(t, 71, n)
	m := New(t)
	for _, l := range h.logs {
		m.ApplyBatch([]*raft.Log{l})
		want, found := earliest(t, m)
		if at, ok := m.NextDeadline(); found && (!ok || at > want) {
			t.Fatalf("at %d the next deadline is %d, %v, want %d", l.Index, at, ok, want)
		}
	}
	h.checkNextDeadline(t, m)
	m.ApplyIn(h.logs[300:], h.sizes(1, 5)) // a replay has deadlines that were removed since
	h.checkNextDeadline(t, m)
}

func earliest(t *testing.T, m *Machine) (at int64, found bool) {
	t.Helper()
	view, err := m.DB.View()
	if err != nil {
		t.Fatal(err)
	}
	defer view.Close()
	for q := range keys.DueQueues {
		key, goOn, err := view.NextDue(q, q.From(0), 1<<30)
		if err != nil || goOn != nil {
			t.Fatal(goOn, err)
		}
		if next, _, ok := keys.DueAt(key); ok && (!found || next < at) {
			at, found = next, true
		}
	}
	return at, found
}

// A node misses that a leader has continued from an earlier time, and gets that leader's snapshot.
// If it kept its later time and led next, the TTLs in the snapshot would end at once.
func TestASnapshotReplacesTheTimeOfTheLastEntry(t *testing.T) {
	behind, leader := New(t), New(t)
	txnAt(behind, time.Hour, Set("plain", "1"))
	txnAt(leader, time.Hour, Set("plain", "1"))
	txnAt(leader, time.Second, setTTL("lease", "1", time.Minute))
	if err := behind.Restore(snapshotOf(t, leader).Reader()); err != nil {
		t.Fatal(err)
	}
	if stamp, _ := behind.Clock(); stamp != int64(time.Second) {
		t.Fatalf("the node would continue from %s, after the deadline of the lease", time.Duration(stamp))
	}
}

func snapshotOf(t *testing.T, m *Machine) *Sink {
	t.Helper()
	snap, err := m.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	defer snap.Release()
	sink := &Sink{}
	if err := snap.Persist(sink); err != nil {
		t.Fatal(err)
	}
	return sink
}

// A search in progress does not miss a deadline that is set before its position.
func TestNextDeadlineWhileSearching(t *testing.T) {
	m := New(t)
	for i := range 10 { // more removed entries than one search reads
		var ops []*command.Op
		for j := range 500 {
			ops = append(ops, setTTL(fmt.Sprintf("k%d/%03d", i, j), "", time.Hour))
		}
		txnAt(m, time.Duration(1+i), ops...)
	}
	m.Txn(DeletePrefix("k"))
	if at, ok := m.NextDeadline(); !ok || at < int64(time.Hour) {
		t.Fatalf("the search begins with %d, %v", at, ok)
	}
	txnAt(m, time.Second, setTTL("first", "", 10*time.Second))
	txnAt(m, time.Second, setTTL("second", "", 20*time.Second))
	m.Txn(Delete("first"))
	if at, ok := nextDeadline(t, m); !ok || at != int64(21*time.Second) {
		t.Fatalf("the next deadline is %d, %v, want that of the second key", at, ok)
	}
	m.Txn(Delete("second"))
	wantNothingLeft(t, m)
}
