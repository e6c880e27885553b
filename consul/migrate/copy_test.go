package migrate_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/consul/migrate"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
)

func TestMain(m *testing.M) { testkit.Main(m) }

// move is a copy from one Consul to one Konsul, whose passes share a file of what was copied.
type move struct {
	t     *testing.T
	from  *fakeConsul
	to    *client.Client
	state bytes.Buffer
	o     migrate.Options
}

func newMove(t *testing.T) *move {
	t.Helper()
	s, _ := apitest.StartLocal(t)
	to, err := client.New(client.Config{Addresses: []string{s.HTTP.URL}, HTTPClient: s.HTTP.Client()})
	if err != nil {
		t.Fatal(err)
	}
	return &move{t: t, from: newConsul(t), to: to}
}

// try runs one pass.
func (m *move) try(ctx context.Context) (migrate.Report, error) {
	o, next := m.o, bytes.Buffer{}
	o.Cluster, o.Last = "here", bytes.NewReader(m.state.Bytes())
	if !o.DryRun {
		o.State = &next
	}
	report, err := migrate.Copy(ctx, m.from.source(m.t), m.to, o)
	if !o.DryRun {
		m.state = next
	}
	return report, err
}

// pass runs one pass and checks the report, without the named keys.
func (m *move) pass(want string) migrate.Report {
	m.t.Helper()
	r, err := m.try(m.t.Context())
	if err != nil {
		m.t.Fatal(err)
	}
	got := fmt.Sprintf("%d copied, %d unchanged, %d deleted, %d skipped, %d gone, %d locked, %d kept, %d refused",
		r.Keys, r.Unchanged, r.Deleted, r.Skipped, r.Gone, r.Locked.Count, r.Kept.Count, r.Refused.Count)
	counts := func(text string) []string {
		return slices.DeleteFunc(strings.Split(text, ", "), func(part string) bool {
			return part == "" || strings.HasPrefix(part, "0 ")
		})
	}
	require.ElementsMatch(m.t, counts(want), counts(got))
	return r
}

func (m *move) put(key, value string) {
	m.t.Helper()
	if _, err := m.to.Put(m.t.Context(), key, []byte(value)); err != nil {
		m.t.Fatal(err)
	}
}

// has checks all keys of Konsul, as "key=value#flags".
func (m *move) has(want ...string) {
	m.t.Helper()
	var got []string
	for e, err := range m.to.List(m.t.Context(), client.ListOptions{}) {
		if err != nil {
			m.t.Fatal(err)
		}
		got = append(got, fmt.Sprintf("%s=%s#%d", e.Key, e.Value, e.Flags))
	}
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		m.t.Fatalf("Konsul has %q\nwant %q", got, want)
	}
}

func TestFirstPass(t *testing.T) {
	m := newMove(t)
	m.from.put("app/a", "1", 1<<63)
	m.from.put("app/empty", "", 0)
	m.from.put("app/\x00\xc3\xa9 %2F?#", "\x00\xff", 7)
	m.from.set(migrate.Entry{Key: "app/leader", Value: []byte("node-7"), Session: "some session"})
	m.from.put("big", strings.Repeat("v", 512<<10), 0)
	m.from.put("too-big", strings.Repeat("v", 512<<10+1), 0)
	m.from.put(strings.Repeat("k", client.MaxKeyLen+1), "v", 0)
	m.from.put("not\uFFFDtext", "v", 0)
	m.put("app/empty", "") // the same already
	m.put("app/a", "old")  // overwritten
	m.put("own", "x")
	m.o.DryRun = true
	m.pass("4 copied, 1 unchanged, 1 locked, 3 refused")
	m.has("app/a=old#0", "app/empty=#0", "own=x#0")
	m.o.DryRun = false
	r := m.pass("4 copied, 1 unchanged, 1 locked, 3 refused")
	m.has("app/\x00\xc3\xa9 %2F?#=\x00\xff#7",
		fmt.Sprintf("app/a=1#%d", uint64(1<<63)), "app/empty=#0", "app/leader=node-7#0",
		"big="+strings.Repeat("v", 512<<10)+"#0", "own=x#0")
	if r.Locked.Keys[0].Key != "app/leader" ||
		!strings.Contains(fmt.Sprint(r.Refused.Keys), "too-big the value has 524289 bytes") {
		t.Errorf("locked %v, refused %.300v", r.Locked, r.Refused)
	}
	m.pass("5 unchanged, 1 locked, 3 refused")
	m.state.Reset() // without the file everything is compared
	m.pass("5 unchanged, 1 locked, 3 refused")
}

func TestSecondPassBringsWhatChanged(t *testing.T) {
	m := newMove(t)
	for _, key := range []string{
		"changed", "deleted", "deleted-both", "same", "theirs", "theirs-both", "theirs-deleted", "theirs-gone",
	} {
		m.from.put(key, "1", 0)
	}
	m.put("deleted-before", "1") // Konsul had it before the first pass
	m.from.put("deleted-before", "1", 0)
	m.pass("8 copied, 1 unchanged")

	for _, key := range []string{"changed", "new", "theirs-both"} {
		m.from.put(key, "2", 2)
	}
	for _, key := range []string{"deleted", "deleted-both", "deleted-before", "theirs-deleted"} {
		m.from.delete(key)
	}
	for _, key := range []string{"theirs", "theirs-both", "theirs-deleted"} {
		m.put(key, "mine")
	}
	for _, key := range []string{"theirs-gone", "deleted-both"} {
		if _, err := m.to.Delete(t.Context(), key); err != nil {
			t.Fatal(err)
		}
	}
	r := m.pass("2 copied, 3 unchanged, 3 gone, 1 kept")
	if r.Kept.Keys[0].Key != "theirs-both" {
		t.Errorf("%v", r.Kept)
	}
	m.has("changed=2#2", "deleted=1#0", "deleted-before=1#0", "new=2#2", "same=1#0", "theirs=mine#0",
		"theirs-both=mine#0", "theirs-deleted=mine#0")
	m.o.Delete, m.o.DryRun = true, true
	m.pass("5 unchanged, 1 deleted, 2 kept")
	m.o.DryRun = false
	m.pass("5 unchanged, 1 deleted, 2 kept")
	m.has("changed=2#2", "deleted-before=1#0", "new=2#2", "same=1#0", "theirs=mine#0", "theirs-both=mine#0",
		"theirs-deleted=mine#0")
	m.o.OnConflict = client.Overwrite
	m.pass("1 copied, 5 unchanged")
	m.pass("6 unchanged")
	m.has("changed=2#2", "deleted-before=1#0", "new=2#2", "same=1#0", "theirs=mine#0", "theirs-both=2#2",
		"theirs-deleted=mine#0")
}

func TestConflictPolicies(t *testing.T) {
	m := newMove(t)
	m.from.put("a", "1", 0)
	m.from.put("b", "1", 0)
	m.put("b", "mine")
	m.o.OnConflict = client.FailOnConflict
	if _, err := m.try(t.Context()); err == nil || !strings.Contains(err.Error(), `"b" exists already`) {
		t.Fatal(err)
	}
	m.has("b=mine#0")
	m.o.OnConflict = client.Skip
	m.pass("1 copied, 1 skipped")
	m.has("a=1#0", "b=mine#0")
	m.o.OnConflict = ""
	m.pass("1 unchanged, 1 kept") // only the first pass overwrites by default
	m.has("a=1#0", "b=mine#0")
	m.state.Reset()
	m.pass("1 copied, 1 unchanged")
	m.has("a=1#0", "b=1#0")
}

// TestPrefix copies a part, and leaves the records of other parts alone.
func TestPrefix(t *testing.T) {
	m := newMove(t)
	for _, key := range []string{"a/1", "b/1", "b/2", "c/1"} {
		m.from.put(key, "1", 0)
	}
	m.pass("4 copied")
	m.from.delete("a/1")
	m.from.delete("b/1")
	m.o.Prefix, m.o.Delete = "b/", true
	m.pass("1 unchanged, 1 deleted")
	m.has("a/1=1#0", "b/2=1#0", "c/1=1#0")
	m.o.Prefix = ""
	m.pass("2 unchanged, 1 deleted")
}

// TestManyKeys copies more keys than one request may read, beside many others that Konsul has.
func TestManyKeys(t *testing.T) {
	m := newMove(t)
	random := rand.New(rand.NewPCG(1, 2))
	var want []string
	for i := range 5000 {
		key := fmt.Sprintf("flat/%05d", i)
		switch i % 5 {
		case 1:
			key = fmt.Sprintf("uuid/%016x", random.Uint64())
		case 2:
			key = strings.Repeat("n", i%997+1) + fmt.Sprint(i)
		case 3:
			key = fmt.Sprintf("é/%d/%c", i, 0xc0+i%0x40)
		}
		m.from.put(key, "v", 0)
		want = append(want, key+"=v#0")
	}
	others := map[string][]byte{}
	for i := range 1000 {
		others[fmt.Sprintf("flat/%05d-other", i*5)] = nil
		want = append(want, fmt.Sprintf("flat/%05d-other=#0", i*5))
	}
	if _, err := m.to.BatchSet(t.Context(), others); err != nil {
		t.Fatal(err)
	}
	m.pass("5000 copied")
	m.has(want...)
	if m.from.largest > 1024 {
		t.Errorf("one request read %d keys", m.from.largest)
	}
	if n := len(m.from.requests()); n > 100 {
		t.Errorf("%d requests", n)
	}
	m.pass("5000 unchanged")
}

// With many keys, the start of an unusual name becomes the path of a request.
func TestUnusualKeysAreCopiedOrReported(t *testing.T) {
	m := newMove(t)
	m.o.Delete = true
	unusual := []string{
		".", "..", ".gitignore", "/a", "c/", "c/\n", "c/ ", "c/#", "c/%2F", "c/../a", "c/.env", "c//", "c//a", "c/?",
	}
	for _, key := range unusual {
		m.from.put(key, "v", 0)
	}
	m.pass("14 copied")
	for i := range 1030 {
		m.from.put(fmt.Sprintf("c/k%04d", i), "v", 0)
	}
	m.from.put("c/\xff", "v", 0)
	r := m.pass("1030 copied, 14 unchanged, 1 refused")
	require.Equal(t, []string{"c/\uFFFD"}, namesIn(r.Refused))

	m.from.delete("c/\xff")
	m.from.version = v2
	r = m.pass("1042 unchanged, 2 refused")
	require.Equal(t, []string{"/a", "c/ "}, namesIn(r.Refused))

	m.from.version = older
	m.pass("1044 unchanged")
	m.from.refusesPut = true
	r = m.pass("1037 unchanged, 7 refused")
	require.Equal(t, []string{".", "..", "/a", "c/\n", "c/../a", "c//", "c//a"}, namesIn(r.Refused))

	m.from.version, m.from.refusesPut = v1x22, false
	for _, key := range unusual {
		m.from.delete(key)
	}
	m.from.hidden = "c//a"
	m.pass("1030 unchanged, 13 deleted, 1 refused") // Consul cannot confirm that c//a is deleted
	_, err := m.to.Delete(t.Context(), "c//a")
	require.NoError(t, err)
	m.pass("1030 unchanged")
}

// TestTruncatedResponses: a request is repeated, and no key is copied twice or lost.
func TestTruncatedResponses(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m := newMove(t)
		for i := range 3000 {
			m.from.put(fmt.Sprintf("k%04d", i), strings.Repeat("v", 100), 0)
		}
		requests := 0
		m.from.before = func(w http.ResponseWriter, r *http.Request) bool {
			requests++
			switch requests % 3 {
			case 1:
				http.Error(w, "No cluster leader", http.StatusInternalServerError)
				return true
			case 2:
				cut := &cutWriter{ResponseWriter: w, left: 50_000}
				m.from.serve(cut, r)
				if cut.left <= 0 {
					panic(http.ErrAbortHandler)
				}
				return true
			}
			return false
		}
		m.pass("3000 copied")
		m.from.before = nil
		m.pass("3000 unchanged")
	})
}

// cutWriter sends only the first bytes of a response.
type cutWriter struct {
	http.ResponseWriter
	left int
}

func (c *cutWriter) Write(p []byte) (int, error) {
	n := min(len(p), max(c.left, 0))
	c.left -= len(p)
	if _, err := c.ResponseWriter.Write(p[:n]); err != nil {
		return 0, err
	}
	return len(p), nil
}

// TestInterrupt ends a pass in the middle. The next one goes on, and knows what was copied.
func TestInterrupt(t *testing.T) {
	m := newMove(t)
	for i := range 3000 {
		m.from.put(fmt.Sprintf("k%04d", i), "v", 0)
	}
	m.pass("3000 copied")
	for i := range 3000 {
		m.from.put(fmt.Sprintf("k%04d", i), "w", 0)
	}
	ctx, cancel := context.WithCancel(t.Context())
	m.o.Progress = func(done, all uint64) {
		if all != 3000 {
			t.Errorf("%d of %d", done, all)
		}
		if done > 1000 {
			cancel()
		}
	}
	r, err := m.try(ctx)
	if !errors.Is(err, context.Canceled) || r.Keys < 1000 || r.Keys == 3000 {
		t.Fatalf("%+v, %v", r, err)
	}
	m.o.Progress = nil
	m.pass(fmt.Sprintf("%d copied, %d unchanged", 3000-r.Keys, r.Keys))
	for i := range 3000 {
		m.from.delete(fmt.Sprintf("k%04d", i))
	}
	m.o.Delete = true
	m.pass("3000 deleted")
	m.has()
}

// TestDeletionIsChecked: a key that a list does not have may still exist.
func TestDeletionIsChecked(t *testing.T) {
	m := newMove(t)
	m.from.put("a", "1", 0)
	m.from.put("b", "1", 0)
	m.pass("2 copied")
	m.o.Delete = true
	m.from.before = func(w http.ResponseWriter, r *http.Request) bool {
		switch {
		case r.URL.Query().Has("keys"), r.URL.Query().Has("recurse"): // the token may no longer see b
			w.Header().Set("X-Consul-Index", "1")
			w.Header().Set("X-Consul-Results-Filtered-By-ACLs", "true")
			io.WriteString(w,
				map[bool]string{
					true:  `["a"]`,
					false: `[{"Key":"a","Value":"MQ==","ModifyIndex":101}]`,
				}[r.URL.Query().Has("keys")])
			return true
		case r.URL.Path == "/v1/kv/b":
			http.Error(w, "Permission denied: token lacks permission 'key:read' on \"b\"", http.StatusForbidden)
			return true
		}
		return false
	}
	if r, err := m.try(t.Context()); err == nil || !strings.Contains(err.Error(), "Permission denied") || !r.Filtered {
		t.Fatalf("%+v, %v", r, err)
	}
	m.has("a=1#0", "b=1#0")
	m.from.before = nil
	m.pass("2 unchanged")
}

func TestStateOfAnotherCopy(t *testing.T) {
	m := newMove(t)
	for text, want := range map[string]string{
		`{"kv":{}}`:                             "not a state file of konsul import",
		"text":                                  "not a state file of konsul import",
		`{"konsul_import":2,"cluster":"there"}`: "another cluster (there",
		`{"konsul_import":1}`:                   "another version",
	} {
		m.state.Reset()
		m.state.WriteString(text)
		if _, err := m.try(t.Context()); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", text, err, want)
		}
	}
}

func TestSourcesThatAreNotConsul(t *testing.T) {
	m := newMove(t)
	for _, c := range []struct {
		status     int
		body, want string
	}{
		{200, "<html>", "does not respond like Consul"},
		{404, "", "does not respond like Consul"},
		{403, "ACL not found", "CONSUL_HTTP_TOKEN"},
		{400, "bad", "HTTP 400: bad"},
	} {
		m.from.before = func(w http.ResponseWriter, _ *http.Request) bool {
			w.WriteHeader(c.status)
			io.WriteString(w, c.body)
			return true
		}
		if _, err := m.try(t.Context()); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%d: %v, want %q", c.status, err, c.want)
		}
	}
}

// An undo of the report's change must keep the write that made the first attempt fail.
func TestARefusedTransactionIsNoPartOfTheChange(t *testing.T) {
	other, l := apitest.StartLocal(t)
	var theirs uint64
	s := apitest.Start(t, apitest.Config{}, &apitest.Node{
		Node: l,
		ApplyFunc: func(ctx context.Context, p raftstore.Proposal) (*command.Result, error) {
			if theirs == 0 {
				theirs = other.Put("/kv/a", "theirs").Want(200).Index()
			}
			return l.Apply(ctx, p)
		},
	}, nil)
	to, err := client.New(client.Config{Addresses: []string{s.HTTP.URL}, HTTPClient: s.HTTP.Client()})
	require.NoError(t, err)
	m := &move{t: t, from: newConsul(t), to: to}
	m.from.put("a", "Consul's", 0)
	r := m.pass("1 copied")
	require.EqualValues(t, 1, r.Overwritten.Count)
	require.GreaterOrEqual(t, r.Before, theirs)
	s.Post(fmt.Sprint("/undo?index=", r.Change), "").Want(200)
	require.Equal(t, "theirs", s.Get("/kv/a").String("value"))
}
