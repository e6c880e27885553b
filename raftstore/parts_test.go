package raftstore

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/neogan74/konsul/internal/disk/filesys"
	"github.com/neogan74/konsul/internal/peer"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/raftstore/internal/status"
)

func TestUnknownWinsOverEveryRefusal(t *testing.T) {
	for _, refusal := range []error{
		ErrNoLeader, ErrNotLeader, ErrNotReady, ErrOverloaded, ErrShuttingDown, ErrDiskFull, ErrRemoved,
	} {
		if err := Unknown(refusal); errors.Is(err, refusal) || !errors.Is(err, ErrOutcomeUnknown) {
			t.Errorf("%v matches the refusal", err)
		}
		var wire *peer.Error
		if !errors.As(status.Encode(errors.Join(refusal, ErrOutcomeUnknown)), &wire) ||
			NotApplied(status.Decode(wire)) {
			t.Errorf("an unknown outcome reaches the other node as %q", refusal)
		}
	}
}

func TestOutcomes(t *testing.T) {
	for _, test := range []struct {
		raft error
		want error
	}{
		{raft.ErrNotLeader, ErrNotLeader},
		{raft.ErrEnqueueTimeout, ErrOverloaded},
		{raft.ErrAbortedByRestore, ErrOutcomeUnknown},
		{ErrDiskFull, ErrDiskFull},
		{raft.ErrLeadershipLost, ErrOutcomeUnknown},
		{raft.ErrRaftShutdown, ErrOutcomeUnknown},
		{errors.New("EIO"), ErrOutcomeUnknown},
	} {
		got := outcome(test.raft)
		if !errors.Is(got, test.want) {
			t.Errorf("%v became %v", test.raft, got)
		}
		if NotApplied(got) == errors.Is(got, ErrOutcomeUnknown) {
			t.Errorf("%v: applied or not?", got)
		}
		var wire *peer.Error
		if !errors.As(status.Encode(got), &wire) || !errors.Is(status.Decode(wire), test.want) {
			t.Errorf("%v lost its meaning on the wire", got)
		}
	}
}

// An engine that waits for space makes the disk full, whatever the free space is.
func TestDiskIsFullWhenTheEngineWaits(t *testing.T) {
	d := newDiskWatch(t.TempDir(), 1, 1, hclog.NewNullLogger())
	waits := true
	d.engineWaits = func() error {
		if waits {
			return mvcc.ErrNoSpace
		}
		return nil
	}
	d.check()
	if !d.belowMinimum() || !d.belowReserve() {
		t.Errorf("below the minimum %v, the reserve %v", d.belowMinimum(), d.belowReserve())
	}
	waits = false
	d.check()
	if d.belowMinimum() || d.belowReserve() {
		t.Error("still full")
	}
}

// A disk that fails for another reason than space is not called full.
func TestAnotherFaultOfTheDiskIsNamed(t *testing.T) {
	d := newDiskWatch(t.TempDir(), 1, 1, hclog.NewNullLogger())
	d.engineWaits = func() error {
		return &os.PathError{Op: "open", Path: "/data/engine/00002.mem", Err: syscall.EMFILE}
	}
	d.check()
	if err := d.err(); !d.belowReserve() || errors.Is(err, ErrDiskFull) || !errors.Is(err, ErrNotReady) || !strings.Contains(err.Error(), "/data/engine/00002.mem: too many open files") {
		t.Errorf("below the reserve %v, error %v", d.belowReserve(), err)
	}
}

// Damage in the engine that is found while an entry is applied ends the node with the
// same words as damage that is found elsewhere.
func TestCannotApplyForDamage(t *testing.T) {
	var got error
	s := &node{cfg: Config{Fatal: func(err error) { got = err }}}
	s.cannotApply(fmt.Errorf("entry 7: %w", mvcc.ErrCorrupt))
	if !errors.Is(got, ErrDamaged) || !errors.Is(got, mvcc.ErrCorrupt) ||
		!strings.Contains(got.Error(), "start the node again") {
		t.Errorf("got %v", got)
	}
	other := errors.New("entry 7 is unknown")
	s.cannotApply(other)
	if !errors.Is(got, other) || errors.Is(got, ErrDamaged) {
		t.Errorf("got %v", got)
	}
}

// A backup leaves a quarter more than the minimum, on the file system that it is written to.
func TestBackupSpaceCheck(t *testing.T) {
	dir := t.TempDir()
	_, free, _, err := filesys.Space(dir)
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		minFree int64
		dir     string
		want    error
	}{
		"plenty":                        {free / 4, dir, nil},
		"above the minimum, not enough": {free * 9 / 10, dir, ErrDiskFull},
		"below the minimum":             {2 * free, dir, ErrDiskFull},
		"no minimum":                    {0, dir, nil},
		"no such directory":             {2 * free, dir + "/none", nil},
		"another file system":           {2 * free, "/proc", nil},
	} {
		if err := BackupSpaceCheck(dir, c.minFree)(c.dir); !errors.Is(err, c.want) {
			t.Errorf("%s: %v, want %v", name, err, c.want)
		}
	}
}
