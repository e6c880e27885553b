package fsm_test

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/fsm/command"
	. "github.com/neogan74/konsul/fsm/fsmtest"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/testkit"
)

// restoreSteps are the entries of a restore of file.
func restoreSteps(id string, file []byte) (steps []*command.Restore) {
	steps = append(steps, &command.Restore{Step: command.Restore_BEGIN, Id: id, Node: "n"})
	sum := sha256.Sum256(file)
	seq := uint64(0)
	for rest := file; len(rest) > 0; seq++ {
		n := min(len(rest), command.MaxRestoreChunk)
		steps = append(steps, &command.Restore{Step: command.Restore_CHUNK, Id: id, Seq: seq, Data: rest[:n]})
		rest = rest[n:]
	}
	return append(steps, &command.Restore{Step: command.Restore_COMMIT, Id: id, Chunks: seq, Sha256: sum[:]})
}

// mortal returns a state machine that records its fatal error before it panics.
func mortal(t *testing.T) (db *mvcc.DB, f *fsm.FSM, cause *error) {
	t.Helper()
	db, err := mvcc.Open(mvcc.Options{InMemory: true, Registerer: prometheus.NewRegistry()}, hclog.NewNullLogger())
	if err != nil {
		t.Fatal(err)
	}
	cause = new(error)
	f, err = fsm.New(db, hclog.NewNullLogger(), prometheus.NewRegistry(),
		fsm.WithFatal(func(err error) { *cause = err }))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		f.Close()
		if err := db.Close(); err != nil {
			t.Error(err)
		}
	})
	return db, f, cause
}

// A COMMIT that cannot be checked ends the process through WithFatal.
func TestACommitThatCannotBeJudged(t *testing.T) {
	db, f, cause := mortal(t)
	u := db.NewUpdate(1)
	u.At(1).Set(keys.ResetKey(), []byte{9}) // stands for a read that fails
	if _, err := u.Commit(1); err != nil {
		t.Fatal(err)
	}
	commit := &command.Restore{Step: command.Restore_COMMIT, Id: "r", Chunks: 1, Sha256: make([]byte, 32)}
	data := MustEncode(t, Command{Type: command.Type_TYPE_RESTORE, Message: commit})
	defer func() {
		p := recover()
		if *cause == nil {
			t.Errorf("fatal was not told; panic: %v", p)
		}
	}()
	f.ApplyBatch([]*raft.Log{{Index: 2, Data: data}})
}

// A blocking read with an index from before a restore answers at once, also after a restart.
func TestABlockingReadAfterARestoreAndARestart(t *testing.T) {
	dir := t.TempDir()
	m := Open(t, mvcc.Options{Dir: dir})
	m.Txn(Set("k", "old"))
	var b bytes.Buffer
	if _, _, err := m.Backup(context.Background(), &b, 0, nil); err != nil {
		t.Fatal(err)
	}
	seen := m.Txn(Set("k", "new")).Index
	for _, s := range restoreSteps("r", b.Bytes()) {
		m.Do(Command{Type: command.Type_TYPE_RESTORE, Message: s})
	}
	ask := func(m *Machine) error {
		ctx := testkit.Context(t)
		return m.WaitChange(ctx, seen, fsm.Filter{Key: []byte("k")})
	}
	if err := ask(m); err != nil {
		t.Fatalf("before the restart: %v", err)
	}
	m.Stop()
	m = Open(t, mvcc.Options{Dir: dir})
	if err := ask(m); err != nil {
		t.Fatalf("after the restart: %v (the key's value is another one than at index %d)", err, seen)
	}
}

// A restore publishes an index above its COMMIT. The entries between the two are not committed: a
// new leader may replace them, and that is no divergence.
func TestARestoreCommitsNoLaterEntry(t *testing.T) {
	m := New(t)
	m.Txn(Set("k", "v"))
	var b bytes.Buffer
	if _, _, err := m.Backup(t.Context(), &b, 0, nil); err != nil {
		t.Fatal(err)
	}
	const index = 1 << 20
	during := make(chan uint64, 1)
	go func() {
		_ = m.DB.WaitPublished(t.Context(), index) // the new engine is in place before the COMMIT ends
		during <- m.LogCommitted()
	}()
	for _, s := range restoreSteps("r", b.Bytes()) {
		if s.Step == command.Restore_COMMIT {
			s.Index = index
		}
		m.Do(Command{Type: command.Type_TYPE_RESTORE, Message: s})
	}
	commit := m.Log[len(m.Log)-1].Index
	for _, got := range []uint64{<-during, m.LogCommitted()} {
		if got != commit {
			t.Errorf("entries up to %d count as committed, but the log ends at %d", got, commit)
		}
	}
}

// A node that stops while it installs a snapshot ends in order. Its next start restores the
// snapshot.
func TestARestoreEndsWithTheNode(t *testing.T) {
	from, to := New(t), New(t)
	for i := range 40 { // it is stopped between pieces of some MB
		from.Txn(Set(string(rune('a'+i)), strings.Repeat("v", command.MaxValueLen)))
	}
	var snap bytes.Buffer
	if _, _, err := from.Backup(t.Context(), &snap, 0, nil); err != nil {
		t.Fatal(err)
	}
	to.StopSnapshots()
	if err := to.Restore(io.NopCloser(&snap)); !errors.Is(err, context.Canceled) || to.DB.Published() != 0 {
		t.Errorf("%v, at index %d", err, to.DB.Published())
	}
}
