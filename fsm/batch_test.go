package fsm_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/registry"

	. "github.com/neogan74/konsul/fsm/fsmtest"
)

func batch(m *Machine, b *command.Batch) *command.Result {
	return m.At(time.Second, command.Type_TYPE_BATCH, b)
}

func TestABatchIsOneEntry(t *testing.T) {
	m := New(t)
	web := &record.Service{
		Name:   "web",
		Id:     "a:1",
		Node:   "db 1",
		Checks: []*record.Check{{Id: "service:a:1", Kind: record.Check_PASSIVE}},
	}
	res := batch(m, &command.Batch{Parts: []*command.Part{
		{NodeSet: &record.Node{Id: "db 1", Name: "db 1", Address: "10.0.0.1"}},
		{ServiceSet: web},
		{
			CheckUpdate: &command.CheckUpdate{
				Service:  "web",
				Instance: "a:1",
				Id:       "service:a:1",
				Status:   record.Status_PASSING,
				Output:   "up",
			},
		},
		{Txn: &command.Txn{Then: []*command.Op{Set("k", "v")}}},
	}})
	if res.Code != command.Result_OK || !res.Succeeded || len(res.Parts) != 4 ||
		res.Parts[3].Results[0].ModifyIndex != res.Index {
		t.Fatalf("answered %v", res)
	}
	all := instances(t, m, "web")
	if len(all) != 1 || !all[0].Healthy() || all[0].Checks[0].Output != "up" || all[0].ModifyIndex != res.Index {
		t.Fatal(all)
	}
}

func TestARefusedBatchChangesNothing(t *testing.T) {
	m := New(t)
	created := m.At(1, command.Type_TYPE_SERVICE_SET, &record.Service{Name: "web", Id: "a"}).Index
	before, digest := m.DB.Published(), m.MustDigest(m.DB.Published())
	set := &command.Part{ServiceSet: &record.Service{Name: "web", Id: "b"}}
	for name, c := range map[string]struct {
		b    *command.Batch
		want *command.Result
	}{
		"a command": {&command.Batch{Parts: []*command.Part{set, {NodeDelete: &command.NodeDelete{Id: "none"}}}},
			&command.Result{Code: command.Result_NODE_NOT_FOUND, FailedOp: 1}},
		"an operation on a key": {
			&command.Batch{
				Parts: []*command.Part{
					set, {Txn: &command.Txn{Then: []*command.Op{Set("k", "v"), CAS(Set("l", "v"), 7)}}},
				},
			},
			&command.Result{Code: command.Result_CAS_CONFLICT, FailedOp: 1},
		},
		"a comparison": {&command.Batch{Parts: []*command.Part{set, {Txn: &command.Txn{Compare: []*command.Compare{
			{Key: []byte("k"), Target: command.Compare_EXISTS, Operator: command.Compare_EQUAL, Exists: true}}}}}},
			&command.Result{Code: command.Result_CAS_CONFLICT, FailedOp: 1}},
		"an instance that changed": {
			&command.Batch{
				Expect: []*command.Expect{{Service: "web", Instance: "a", ModifyIndex: created + 1}},
				Parts:  []*command.Part{set},
			},
			&command.Result{Code: command.Result_CAS_CONFLICT, ModifyIndex: created, Exists: true},
		},
		"a node that does not exist": {
			&command.Batch{
				Expect: []*command.Expect{
					{Service: "web", Instance: "a", ModifyIndex: created},
					{Node: "n", ModifyIndex: 3},
				},
				Parts: []*command.Part{set},
			},
			&command.Result{Code: command.Result_CAS_CONFLICT, FailedOp: 1},
		},
	} {
		res := batch(m, c.b)
		res.Parts, res.Index = nil, 0
		if !proto.Equal(res, c.want) {
			t.Errorf("%s: answered %v, want %v", name, res, c.want)
		}
	}
	if m.MustDigest(m.DB.Published()) != digest {
		t.Errorf("the state has changed since %d", before)
	}
}

func TestTheNewestUserEventsAreKept(t *testing.T) {
	m := New(t)
	const more = 10
	for i := range command.MaxUserEvents + more {
		m.At(1, command.Type_TYPE_USER_EVENT, &command.UserEvent{Id: fmt.Sprint(i), Name: "deploy"})
	}
	v, err := m.Registry().Open()
	require.NoError(t, err)
	defer v.Close()
	all, err := v.UserEvents(new(registry.EventCache), "n1")
	if err != nil || len(all) != command.MaxUserEvents || all[0].Id != fmt.Sprint(more) ||
		all[len(all)-1].Id != fmt.Sprint(command.MaxUserEvents+more-1) {
		t.Fatalf("%d events, %v", len(all), err)
	}
}

func TestUserEventsOfOneNameLeaveTheOthers(t *testing.T) {
	for _, c := range []struct{ others, kept int }{{10, 10}, {command.MaxUserEvents, command.MaxUserEvents - 32}} {
		m := New(t)
		for i := range c.others {
			m.At(1, command.Type_TYPE_USER_EVENT, &command.UserEvent{Id: "e", Name: fmt.Sprint("deploy", i)})
		}
		for i := range command.MaxUserEvents {
			m.At(1, command.Type_TYPE_USER_EVENT, &command.UserEvent{Id: "e", Name: []string{"flood", "FLOOD"}[i%2]})
		}
		v, err := m.Registry().Open()
		require.NoError(t, err)
		all, err := v.UserEvents(new(registry.EventCache), "n1")
		v.Close()
		require.NoError(t, err)
		require.Len(t, all, command.MaxUserEvents)
		require.Equal(t, fmt.Sprint("deploy", c.others-1), all[c.kept-1].Name)
		require.EqualValues(t, c.others+c.kept+1, all[c.kept].Seq, "the flood keeps its newest events")
	}
}

func TestReadersShareTheDecodedUserEvents(t *testing.T) {
	m := New(t)
	var cache registry.EventCache
	read := func(index uint64) []*record.UserEvent {
		v, err := m.DB.ViewAt(index)
		require.NoError(t, err)
		defer v.Close()
		all, err := registry.Of(v).UserEvents(&cache, "n1")
		require.NoError(t, err)
		return all
	}
	event := &command.UserEvent{Id: "e", Name: "e", NodeFilter: "n", Recipients: []uint64{0, registry.Recipient("n1")}}
	first := m.At(1, command.Type_TYPE_USER_EVENT, event).Index
	unrelated := m.At(1, command.Type_TYPE_TICK, &command.Tick{}).Index
	second := m.At(1, command.Type_TYPE_USER_EVENT, event).Index
	require.Same(t, read(first)[0], read(unrelated)[0])
	require.Len(t, read(second), 2)
	require.Len(t, read(first), 1, "an older view")
}

// A put of /v1 that writes what is there wakes no reader.
func TestTheSameValueIsNoChange(t *testing.T) {
	m := New(t)
	session(m, 1, &command.SessionCreate{Id: "s"})
	put := func(kind command.Op_Kind, value, holder string) *command.OpResult {
		t.Helper()
		res := m.Txn(&command.Op{Kind: kind, Key: []byte("k"), Value: []byte(value), Session: holder, UnlessSame: true})
		if res.Code != command.Result_OK {
			t.Fatal(res)
		}
		return res.Results[0]
	}
	first := put(command.Op_SET, "v", "").ModifyIndex
	if again := put(command.Op_SET, "v", ""); again.ModifyIndex != first {
		t.Errorf("modified at %d, want %d", again.ModifyIndex, first)
	}
	held := put(command.Op_ACQUIRE, "v", "s")
	if held.ModifyIndex == first || held.LockCount != 1 {
		t.Errorf("acquired: %v", held)
	}
	if again := put(command.Op_ACQUIRE, "v", "s"); again.ModifyIndex != held.ModifyIndex || again.LockCount != 1 {
		t.Errorf("acquired again: %v", again)
	}
	again := put(command.Op_ACQUIRE, "w", "s")
	if again.ModifyIndex == held.ModifyIndex || again.LockIndex != held.LockIndex {
		t.Errorf("another value: %v", again)
	}
}

func TestNodesAndSessionsWakeReaders(t *testing.T) {
	m := New(t)
	at := m.DB.Published()
	m.At(1, command.Type_TYPE_NODE_SET, &record.Node{Id: "n", Name: "n"})
	session(m, 1, &command.SessionCreate{Id: "s"})
	m.At(1, command.Type_TYPE_USER_EVENT, &command.UserEvent{Id: "e", Name: "e"})
	for _, f := range []fsm.Filter{{Nodes: true}, {Sessions: true}, {UserEvents: true}} {
		if err := m.WaitChange(t.Context(), at, f); err != nil {
			t.Errorf("%+v: %v", f, err)
		}
	}
	if nodes := slices.Collect(stateOf(t, m).Nodes()); len(nodes) != 1 || nodes[0].Id != "n" {
		t.Error(nodes)
	}
}
