package fsm_test

import (
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/fsm/command"
	. "github.com/neogan74/konsul/fsm/fsmtest"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// A check with the same kind and target keeps its state, whatever else changes.
func TestACheckDefinedAnewKeepsItsState(t *testing.T) {
	sec := int64(time.Second)
	http := &record.Check{Id: "http", Kind: record.Check_HTTP, Target: "http://h/", Interval: 5 * sec, Timeout: sec}
	ttl := &record.Check{Id: "ttl", Kind: record.Check_TTL, Ttl: 10 * sec}
	for _, c := range []struct {
		name  string
		was   *record.Check
		edit  func(*record.Check)
		anew  bool
		lives time.Duration // of a TTL, from the second registration on
	}{
		{name: "another interval", was: http, edit: func(c *record.Check) { c.Interval++ }},
		{name: "another timeout", was: http, edit: func(c *record.Check) { c.Timeout++ }},
		{name: "a name", was: http, edit: func(c *record.Check) { c.Name = "front door" }},
		{
			name: "more results in a row",
			was:  http,
			edit: func(c *record.Check) { c.PassingAfter, c.CriticalAfter = 3, 3 },
		},
		{name: "another id", was: http, edit: func(c *record.Check) { c.Id = "front" }},
		{name: "another target", was: http, edit: func(c *record.Check) { c.Target += "x" }, anew: true},
		{
			name: "another kind",
			was:  http,
			edit: func(c *record.Check) { c.Kind, c.Target = record.Check_TCP, "h:1" },
			anew: true,
		},
		{
			name:  "a name for a TTL check",
			was:   ttl,
			edit:  func(c *record.Check) { c.Name = "job" },
			lives: 9 * time.Second,
		},
		{name: "a longer TTL", was: ttl, edit: func(c *record.Check) { c.Ttl = 30 * sec }, lives: 30 * time.Second},
		{name: "a shorter TTL", was: ttl, edit: func(c *record.Check) { c.Ttl = 2 * sec }, lives: 2 * time.Second},
		{name: "another TTL check", was: ttl, edit: func(c *record.Check) { c.Id = "other" }, anew: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			m := New(t)
			web := &record.Service{Name: "web", Id: "a", Checks: []*record.Check{c.was}}
			created := setService(m, 0, web).Index
			m.At(0, command.Type_TYPE_CHECK_UPDATE, &command.CheckUpdate{
				Service:  "web",
				Instance: "a",
				Id:       c.was.Id,
				Status:   record.Status_PASSING,
				Output:   "fine",
			})
			again := proto.CloneOf(web)
			c.edit(again.Checks[0])
			setService(m, time.Second, again)
			in := instances(t, m, "web")[0]
			got := in.Checks[0]
			if in.Healthy() == c.anew || (got.CreateIndex == created) == c.anew || (got.Output == "fine") == c.anew {
				t.Fatalf("%v", got)
			}
			if got.Id != again.Checks[0].Id || got.Name != again.Checks[0].Name ||
				got.Interval != again.Checks[0].Interval || got.Ttl != again.Checks[0].Ttl {
				t.Fatalf("the new definition is not there: %v", got)
			}
			if c.lives > 0 {
				m.Tick(time.Second + c.lives - 1)
				if !instances(t, m, "web")[0].Healthy() {
					t.Fatal("it expired early")
				}
				m.Tick(time.Second + c.lives)
				if instances(t, m, "web")[0].Healthy() {
					t.Fatal("it did not expire")
				}
			}
			m.At(time.Minute, command.Type_TYPE_SERVICE_DELETE, &command.ServiceDelete{Name: "web"})
			m.Tick(2 * time.Hour)
			if left := Dump(t, m.DB, m.DB.Published()); len(left) != 0 {
				t.Fatalf("left behind: %q", left)
			}
		})
	}
}

// Registrations and results that change nothing wake no watcher; the newest output can be read.
func TestWhatChangesNoStatusWakesNoWatcher(t *testing.T) {
	m := New(t)
	check := &record.Check{
		Id:     "ttl",
		Kind:   record.Check_TTL,
		Ttl:    int64(10 * time.Second),
		Status: record.Status_PASSING,
	}
	web := &record.Service{Name: "web", Id: "a", Ttl: int64(time.Minute), Checks: []*record.Check{check}}
	setService(m, 0, web)
	m.At(0, command.Type_TYPE_CHECK_SET, &command.CheckSet{Node: "n", Check: check})
	var subs []*fsm.Subscription
	for _, f := range []fsm.Filter{{Service: "web"}, {NodeChecks: true}} {
		sub, err := m.Subscribe(f, uint64(len(m.Log)))
		if err != nil {
			t.Fatal(err)
		}
		defer sub.Close()
		subs = append(subs, sub)
	}
	update := func(status record.Status, output string) {
		m.At(0, command.Type_TYPE_CHECK_UPDATE, &command.CheckUpdate{
			Service:  "web",
			Instance: "a",
			Id:       "ttl",
			Status:   status,
			Output:   output,
		})
		m.At(0, command.Type_TYPE_CHECK_UPDATE, &command.CheckUpdate{
			Node:   "n",
			Id:     "ttl",
			Status: status,
			Output: output,
		})
	}
	outputs := func() (all []string) {
		for _, c := range instances(t, m, "web")[0].Checks {
			all = append(all, c.Output)
		}
		for _, c := range stateOf(t, m).NodeChecks("n") {
			all = append(all, c.Output)
		}
		return all
	}
	for _, text := range []string{"load 0.1", "load 0.2", "", "load 0.3"} {
		update(record.Status_PASSING, text)
		setService(m, 0, web) // as clients do that register again and again
		if got := outputs(); !slices.Equal(got, []string{text, text}) {
			t.Fatalf("outputs are %q, not %q", got, text)
		}
	}
	quiet := uint64(len(m.Log))
	update(record.Status_WARNING, "load 9")
	if got := outputs(); !slices.Equal(got, []string{"load 9", "load 9"}) {
		t.Fatalf("outputs are %q", got)
	}
	for _, sub := range subs {
		events, _, err := sub.Next(t.Context())
		if err != nil || len(events) != 1 || events[0].Index <= quiet {
			t.Fatalf("watched %v, %v; only what is after %d changed a status", events, err, quiet)
		}
	}
	m.Tick(10 * time.Second)
	if got := outputs(); !slices.Equal(got, []string{"TTL expired", "TTL expired"}) {
		t.Fatalf("outputs are %q", got)
	}
}
