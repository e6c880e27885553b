package registry

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/persistence/history"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// writeAt applies fn as the entry at index.
func writeAt(t *testing.T, db *mvcc.DB, index uint64, fn func(tx *mvcc.Tx)) {
	t.Helper()
	u := db.NewUpdate(index)
	fn(u.At(index))
	if _, err := u.Commit(index); err != nil {
		t.Fatal(err)
	}
}

func setRecord(t *testing.T, tx *mvcc.Tx, key []byte, m proto.Message) {
	t.Helper()
	b, err := keys.EncodeRecord(m)
	if err != nil {
		t.Fatal(err)
	}
	tx.Set(key, b)
}

func TestAStateIsOutdatedByLaterChanges(t *testing.T) {
	f, err := Follow(memoryDB(t))
	require.NoError(t, err)
	first := f.states.Load().newest
	value, err := keys.EncodeRecord(&record.Service{Name: "s", Data: make([]byte, 512<<10)})
	require.NoError(t, err)
	for i := range uint64(maxRetained >> 20) {
		require.False(t, first.Outdated())
		require.NoError(t, f.Apply([]history.Change{{Index: i + 1, Key: keys.ServiceKey("s", ""), Value: value}}))
	}
	require.True(t, first.Outdated())
	last := f.states.Load().newest
	require.False(t, last.Outdated())
	require.NoError(t, f.Replace(func() error { return nil }))
	require.True(t, last.Outdated())
}

func memoryDB(t *testing.T) *mvcc.DB {
	t.Helper()
	db, err := mvcc.Open(mvcc.Options{InMemory: true}, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := db.Close(); err != nil {
			t.Error(err)
		}
	})
	return db
}

func openView(t *testing.T, db *mvcc.DB) View {
	t.Helper()
	v, err := db.View()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(v.Close)
	return Of(v)
}

// Names and ids that are prefixes of each other, and checks with a lease between those
// of the instances, do not mix up order, deadlines and health.
func TestInstances(t *testing.T) {
	db := memoryDB(t)
	critical := []*record.Check{{Id: "x", Status: record.Status_CRITICAL}}
	warning := []*record.Check{{Id: "x", Status: record.Status_WARNING}}
	writeAt(t, db, 1, func(tx *mvcc.Tx) {
		for _, s := range []*record.Service{
			{Name: "a", Id: "i", Ttl: 1, Node: "n", DependsOnNode: true},
			{Name: "a", Id: "i-b", Ttl: 1, Checks: critical}, {Name: "a", Id: "i.b"},
			{Name: "a-b", Id: "i", Ttl: 1, Node: "n-1", DependsOnNode: true},
			{Name: "a.b", Id: "z", Node: "m", DependsOnNode: true, Checks: warning}, {Name: "a0", Id: "z", Ttl: 1},
		} {
			setRecord(t, tx, keys.ServiceKey(s.Name, s.Id), s)
			if s.Ttl > 0 {
				if err := tx.SetLease(keys.ServiceKey(s.Name, s.Id), int64(len(s.Name)*100+len(s.Id))); err != nil {
					t.Fatal(err)
				}
			}
			if err := tx.SetLease(keys.InstanceCheckSubject(s.Name, s.Id, "x"), 7); err != nil {
				t.Fatal(err)
			}
		}
		setRecord(t, tx, keys.NodeCheckKey("n-1", "disk"), &record.Check{Id: "disk", Status: record.Status_CRITICAL})
		setRecord(t, tx, keys.NodeCheckKey("n", "disk"), &record.Check{Id: "disk", Status: 1})
		if err := tx.SetLease(keys.GoneKey("gone", "i"), 9); err != nil {
			t.Fatal(err)
		}
	})
	v := openView(t, db)
	show := func(in Instance) string { return fmt.Sprintf("%s/%s %d %v", in.Name, in.Id, in.Deadline, in.Healthy()) }
	var got []string
	state, err := Load(v.View, "")
	require.NoError(t, err)
	for s := range state.Services("") {
		for in := range state.Instances(s.Name) {
			got = append(got, show(in))
		}
	}
	want := []string{
		"a/i 101 true", "a/i-b 103 false", "a/i.b 0 true", "a-b/i 301 false", "a.b/z 0 true", "a0/z 201 true",
	}
	if !slices.Equal(got, want) {
		t.Fatalf("services %q, want %q", got, want)
	}
	got = nil
	for _, name := range []string{"a", "a-b", "a.b", "a0", "gone"} {
		one, err := Load(v.View, name)
		require.NoError(t, err)
		for in := range one.Instances(name) {
			got = append(got, show(in))
		}
	}
	if !slices.Equal(got, want) {
		t.Fatalf("instances %q, want %q", got, want)
	}
	for name, want := range map[string]bool{"gone": true, "a": false, "gon": false, "gone-b": false} {
		require.Equal(t, want, state.HasExpired(name), name)
	}
	var checks []string
	for node, c := range state.NodeChecks("n") {
		checks = append(checks, node+" "+c.Id)
	}
	require.Equal(t, []string{"n disk"}, checks)
}

// Shuffled returns each instance of the service once, and any of them first.
func TestShuffled(t *testing.T) {
	db := memoryDB(t)
	writeAt(t, db, 1, func(tx *mvcc.Tx) {
		for i := range 120 {
			s := &record.Service{Name: fmt.Sprint("s", i%3), Id: fmt.Sprint(i)}
			setRecord(t, tx, keys.ServiceKey(s.Name, s.Id), s)
		}
	})
	state, err := Load(openView(t, db).View, "")
	require.NoError(t, err)
	all, firsts := slices.Collect(state.Instances("s1")), map[string]bool{}
	for len(firsts) < len(all) {
		shuffled := slices.Collect(state.Shuffled("S1"))
		firsts[shuffled[0].Id] = true
		slices.SortFunc(shuffled, func(a, b Instance) int { return strings.Compare(a.Id, b.Id) })
		require.True(t, slices.Equal(all, shuffled))
	}
}
