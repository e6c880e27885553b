package restore

import (
	"context"
	"errors"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore/datadir"
	"github.com/neogan74/konsul/raftstore/internal/snapstore"
	"github.com/neogan74/konsul/raftstore/internal/status"
)

// The snapshot for a fast-forward is not written to a disk that is full.
func TestNoFastForwardOnAFullDisk(t *testing.T) {
	log := hclog.NewNullLogger()
	db, err := mvcc.Open(mvcc.Options{InMemory: true}, log)
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	f, err := fsm.New(db, log, prometheus.NewRegistry())
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	snaps, err := snapstore.Open(snapstore.Options{Retain: 1, Logger: log})
	if err != nil {
		t.Fatal(err)
	}
	r := &Restorer{Options: Options{FSM: f, DB: db, Snapshots: snaps, Logger: log,
		CheckFreeSpace: func() error { return datadir.ErrDiskFull }}}
	if err := r.fastForward(t.Context(), 1); !errors.Is(err, datadir.ErrDiskFull) {
		t.Errorf("fast-forwarded: %v", err)
	}
}

// A node carries out one restore at a time, and says how far that is.
func TestOneRestoreAtATime(t *testing.T) {
	r := &Restorer{Options: Options{Logger: hclog.NewNullLogger()}, state: done}
	if err := r.begin("a"); err != nil || !r.carriesOut("a") {
		t.Fatal(err)
	}
	r.enter(install)
	if err := r.begin("b"); !errors.Is(err, status.ErrOverloaded) || r.carriesOut("b") {
		t.Errorf("a second one: %v", err)
	}
	r.enter(done)
	if err := r.begin("b"); err != nil || r.carriesOut("a") {
		t.Errorf("the next one: %v", err)
	}
}

// A COMMIT with an unknown outcome may have taken effect, whatever its repetition returns.
func TestAnUnknownOutcomeStaysUnknown(t *testing.T) {
	for name, second := range map[string]struct {
		code command.Result_Code
		err  error
	}{
		"another restore followed": {code: command.Result_RESTORE_LOST},
		"the token has changed":    {code: command.Result_ACCESS_CHANGED},
		"the node stops":           {err: status.ErrShuttingDown},
	} {
		bubble.Run(t, name, func(t *testing.T) {
			attempts := 0
			apply := func(context.Context, proto.Message, Choices) (*command.Result, error) {
				attempts++
				if attempts == 1 {
					return nil, status.ErrOutcomeUnknown
				}
				return &command.Result{Code: second.code}, second.err
			}
			r := &Restorer{Options: Options{Apply: apply}}
			_, err := r.retry(t.Context(), &command.Restore{Step: command.Restore_COMMIT}, Choices{By: upkeep})
			if !errors.Is(err, status.ErrOutcomeUnknown) || errors.Is(err, status.ErrShuttingDown) {
				t.Errorf("an unknown outcome became a refusal: %v", err)
			}
		})
	}
}
