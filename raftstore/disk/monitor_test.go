package disk

import (
	"errors"
	"math"
	"os"
	"syscall"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/disk/filesys"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/raftstore/datadir"
	"github.com/neogan74/konsul/raftstore/internal/status"
)

func TestMain(m *testing.M) { testkit.Main(m) }

// engine is a Storage whose state a test sets.
type engine struct {
	waits            error
	writesLeft, data int64
}

func (e *engine) Waits() error      { return e.waits }
func (e *engine) WritesLeft() int64 { return e.writesLeft }
func (e *engine) DataBytes() int64  { return e.data }

// newMonitor returns the monitor of a disk with far more than its minimum, and its engine.
func newMonitor(t *testing.T) (*Monitor, *engine) {
	t.Helper()
	d := NewMonitor(t.TempDir(), Limits{Minimum: 1, Reserve: 1}, hclog.NewNullLogger())
	e := &engine{writesLeft: math.MaxInt64}
	d.Attach(e)
	return d, e
}

func TestBothLimitsOfADiskHaveAHysteresis(t *testing.T) {
	d := &Monitor{minFree: 400, reserve: 100}
	level := SpaceForAll
	for _, step := range []struct {
		free int64
		want Level
	}{
		{400, SpaceForAll}, {399, SpaceForDeletions}, {100, SpaceForDeletions}, {99, NoSpace},
		{124, NoSpace}, {125, SpaceForDeletions}, {499, SpaceForDeletions}, {500, SpaceForAll},
		{0, NoSpace}, {499, SpaceForDeletions},
	} {
		level = d.levelOf(step.free, level)
		if level != step.want {
			t.Fatalf("with %d free bytes the space is %q, want %q", step.free, level, step.want)
		}
	}
}

// An engine that waits for space makes the disk full, whatever the free space is.
func TestDiskIsFullWhenTheEngineWaits(t *testing.T) {
	d, e := newMonitor(t)
	e.waits = mvcc.ErrNoSpace
	d.Check()
	if !d.BelowMinimum() || !d.BelowReserve() {
		t.Errorf("below the minimum %v, the reserve %v", d.BelowMinimum(), d.BelowReserve())
	}
	e.waits = nil
	d.Check()
	if d.BelowMinimum() || d.BelowReserve() {
		t.Error("still full")
	}
}

// A disk that fails for another reason than space is not called full.
func TestAnotherFaultOfTheDiskIsNamed(t *testing.T) {
	d, e := newMonitor(t)
	e.waits = &os.PathError{Op: "open", Path: "/data/engine/00002.mem", Err: syscall.EMFILE}
	d.Check()
	err := d.Refusal()
	require.ErrorIs(t, err, status.ErrNotReady)
	require.NotErrorIs(t, err, datadir.ErrDiskFull)
	require.ErrorContains(t, err, "/data/engine/00002.mem: too many open files")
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
		"above the minimum, not enough": {free * 9 / 10, dir, datadir.ErrDiskFull},
		"below the minimum":             {2 * free, dir, datadir.ErrDiskFull},
		"no minimum":                    {0, dir, nil},
		"no such directory":             {2 * free, dir + "/none", nil},
		"another file system":           {2 * free, "/proc", nil},
	} {
		if err := BackupCheck(dir, c.minFree)(c.dir); !errors.Is(err, c.want) {
			t.Errorf("%s: %v, want %v", name, err, c.want)
		}
	}
}

func TestTheLastWritesDuringACompactionAreForRenewals(t *testing.T) {
	d, e := newMonitor(t)
	admits := func(kind command.Type, m proto.Message) bool {
		entry, err := command.Encode(&command.Header{}, kind, m)
		require.NoError(t, err)
		return d.Admit(entry) == nil
	}
	for left, want := range map[int64][]bool{
		leftForDeletions:    {true, true, true},
		leftForRenewals:     {false, true, true},
		leftForRenewals - 1: {false, false, true},
	} {
		e.writesLeft = left
		require.Equal(t, want, []bool{
			admits(command.Type_TYPE_TXN, &command.Txn{Then: []*command.Op{{Kind: command.Op_SET, Key: []byte("a")}}}),
			admits(command.Type_TYPE_TXN, &command.Txn{
				Then: []*command.Op{{Kind: command.Op_DELETE, Key: []byte("a")}},
			}),
			admits(command.Type_TYPE_SESSION_RENEW, &command.SessionRenew{Id: "s"}),
		}, "%d bytes are left", left)
		deletion := &command.Txn{Then: []*command.Op{{Kind: command.Op_DELETE, Key: []byte("a")}}}
		require.Equal(t, want[1], admits(command.Type_TYPE_BULK, &command.Bulk{Parts: []*command.Txn{deletion}}))
	}
}

func TestSnapshotsComeEarlyBeforeTheDiskCausesAWarning(t *testing.T) {
	const data = 1 << 30
	d, e := newMonitor(t)
	e.data = data
	d.MeasureData()
	for aboveWarning, want := range map[int64]bool{data / 2: false, data / 8: true, -data: true} {
		d.measured.Store(&state{free: d.wanted() + aboveWarning})
		require.Equal(t, want, d.NeedsShortLog(0), aboveWarning)
	}
}
