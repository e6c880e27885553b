package statecheck_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/fsm/fsmtest"
	"github.com/neogan74/konsul/fsm/statecheck"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/snapshot"
	"github.com/neogan74/konsul/internal/testkit"
)

// read reads files as one state, through the check.
func read(t *testing.T, check func(snapshot.Source) snapshot.Source, files ...[]byte) error {
	t.Helper()
	var sources []snapshot.Source
	for _, b := range files {
		r, err := snapshot.NewReader(bytes.NewReader(b))
		if err != nil {
			t.Fatal(err)
		}
		sources = append(sources, r)
	}
	src := sources[0]
	if len(files) > 1 {
		src = snapshot.NewMerge(sources)
	}
	src = check(src)
	for {
		if _, err := src.Next(); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
	}
}

func save(t testing.TB, m *fsmtest.Machine, since uint64) []byte {
	t.Helper()
	var b bytes.Buffer
	if _, _, err := m.Backup(t.Context(), &b, since, nil); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func fixture(t testing.TB) []byte {
	t.Helper()
	m := fsmtest.New(t)
	for _, c := range fsmtest.Fixture() {
		m.Do(c)
	}
	return save(t, m, 0)
}

// Every state that random commands lead to is accepted, and so are its increments.
func TestEveryStateIsAccepted(t *testing.T) {
	for seed := range testkit.Size[uint64](3, 6) {
		m, model := fsmtest.New(t), fsmtest.NewModel()
		g := fsmtest.NewGenerator(seed+1, 24)
		var full, last []byte
		since := uint64(0)
		for i := range 1200 {
			c := g.Next(model)
			m.Do(c)
			model.Apply(c)
			if i%60 != 59 {
				continue
			}
			last = save(t, m, 0)
			if err := read(t, statecheck.Backup, last); err != nil {
				t.Fatalf("seed %d, after %d commands: %v", seed, i+1, err)
			}
			if since == 0 {
				full, since = last, m.DB.Published()
				continue
			}
			increment := save(t, m, since)
			err := errors.Join(read(t, statecheck.Backup, increment), read(t, statecheck.Backup, full, increment))
			if err != nil {
				t.Fatalf("seed %d, the increment after %d commands: %v", seed, i+1, err)
			}
		}
	}
}

// No command may have the record of the shared node, but a backup has it.
func TestTheSharedNodeIsAccepted(t *testing.T) {
	m := fsmtest.New(t)
	m.Do(fsmtest.Command{
		Type:    command.Type_TYPE_SERVICE_SET,
		Message: &record.Service{Name: "web", Id: "web", Node: record.SharedNode},
	})
	if err := read(t, statecheck.Backup, save(t, m, 0)); err != nil {
		t.Fatal(err)
	}
}

func TestForgeriesAreRefused(t *testing.T) {
	good := fixture(t)
	if err := read(t, statecheck.Backup, good); err != nil {
		t.Fatal(err)
	}
	for _, forgery := range fsmtest.Forgeries() {
		f := fsmtest.ReadFile(t, good)
		forgery.Do(t, f)
		b := f.Bytes()
		if b == nil {
			t.Fatalf("%s: it cannot be written", forgery.Name)
		}
		err := read(t, statecheck.Backup, b)
		if !errors.Is(err, snapshot.ErrCorrupt) {
			t.Errorf("%s: %v", forgery.Name, err)
		}
		t.Logf("%s: %v", forgery.Name, err)
	}
}

// A kind of record without a check would be a panic at the first backup that has one.
func TestEveryKindIsChecked(t *testing.T) {
	for kind := keys.KindNone + 1; kind < keys.KindEnd; kind++ {
		if !statecheck.Checks(kind) {
			t.Errorf("kind %d has no entry in checks", kind)
		}
	}
}

// A cluster that restored a backup just below the bounds writes backups that are accepted
// later.
func TestTheBoundsMoveFasterThanClusters(t *testing.T) {
	now := time.Now()
	for _, later := range []time.Duration{time.Second, time.Hour, 50 * 365 * 24 * time.Hour} {
		index, clock := statecheck.Bounds(now)
		nextIndex, nextClock := statecheck.Bounds(now.Add(later))
		if grown := nextIndex - index; grown < uint64(later.Seconds()*500_000) {
			t.Errorf("in %v indexes may grow by %d", later, grown)
		}
		if nextClock-clock < int64(later) || nextClock+int64(keys.MaxTTL) < nextClock {
			t.Errorf("in %v the time may grow by %v", later, time.Duration(nextClock-clock))
		}
	}
}

// A backup between the entries that end a session has a part of it.
func TestAStateBetweenStepsIsAccepted(t *testing.T) {
	m := fsmtest.New(t)
	m.At(time.Second, command.Type_TYPE_SESSION_CREATE, &command.SessionCreate{Id: "s", LockDelay: int64(time.Minute)})
	for i := range 3 {
		var ops []*command.Op
		for j := range 1000 {
			op := fsmtest.Set(fmt.Sprint(i, "/", j), "v")
			op.Kind, op.Session = command.Op_ACQUIRE, "s"
			ops = append(ops, op)
		}
		m.Txn(ops...)
	}
	steps := 0
	for more := true; more; steps++ {
		more = m.At(2*time.Second, command.Type_TYPE_SESSION_DESTROY, &command.SessionDestroy{Id: "s"}).More
		if err := read(t, statecheck.Backup, save(t, m, 0)); err != nil {
			t.Fatalf("after %d steps: %v", steps+1, err)
		}
	}
	if steps < 2 {
		t.Error("it ended in one step")
	}
}
