package offline_test

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/internal/disk/statefile"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/internal/startup"
	"github.com/neogan74/konsul/raftstore/offline"
	"github.com/neogan74/konsul/raftstore/raftstoretest"
)

// A recovery was killed after its snapshot: the checkpoint and the log are still those of the
// old configuration. A start completes it, with the new configuration.
func TestAStartEndsARecovery(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := raftstoretest.Filled(t, true)
		const moved = "127.0.0.1:1"
		n.Stop() // takes a checkpoint
		dir := n.Config.DataDir
		r, err := offline.Recover(t.Context(), n.Config, moved, "", func(offline.Recovery) error { return nil })
		if err != nil {
			t.Fatal(err)
		}
		kept := snapshots(t, r.Backup)
		var made string
		for _, path := range snapshots(t, dir) {
			if len(kept) == 0 || filepath.Base(path) != filepath.Base(kept[0]) {
				made = filepath.Base(path)
			}
		}
		if made == "" {
			t.Fatal("no snapshot was made")
		}
		for _, name := range []string{"raft", "checkpoint.json"} {
			if err := os.RemoveAll(filepath.Join(dir, name)); err != nil {
				t.Fatal(err)
			}
			if err := os.Rename(filepath.Join(r.Backup, name), filepath.Join(dir, name)); err != nil {
				t.Fatal(err)
			}
		}
		record := filepath.Join(dir, "recovering.json")
		if err := statefile.Write(record, 1, map[string]string{"snapshot": made}); err != nil {
			t.Fatal(err)
		}
		n.Start()
		raftstoretest.CheckFilled(t, n)
		if members := n.Store.Servers(); len(members) != 1 || members[0].Address != moved {
			t.Errorf("members %v", members)
		}
		n.Stop()
		if first := firstIndex(t, n.Config); first <= r.Index {
			t.Errorf("the log still begins at %d, the recovery ended at %d", first, r.Index)
		}
		if _, err := os.Stat(record); !errors.Is(err, os.ErrNotExist) {
			t.Error("the record is still there: ", err)
		}
	})
}

// A recovery that ended before its snapshot may have applied entries that no majority ever
// had: the node does not start with its old members, and a repeated recovery completes.
func TestAHalfRecoveryIsRepeated(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := raftstoretest.Filled(t, true)
		n.Stop()
		record := filepath.Join(n.Config.DataDir, "recovering.json")
		for _, snapshot := range []string{"", "9-999999-1"} {
			if err := statefile.Write(record, 1, map[string]string{"snapshot": snapshot}); err != nil {
				t.Fatal(err)
			}
			err := n.TryStart()
			if !errors.Is(err, raftstore.ErrDamaged) || !strings.Contains(err.Error(), "konsul cluster recover") {
				t.Fatalf("started: %v", err)
			}
		}
		confirm := func(offline.Recovery) error { return nil }
		if _, err := offline.Recover(t.Context(), n.Config, "", "", confirm); err != nil {
			t.Fatal(err)
		}
		n.Start()
		raftstoretest.CheckFilled(t, n)
		if _, err := os.Stat(record); !errors.Is(err, os.ErrNotExist) {
			t.Error("the record is still there: ", err)
		}
	})
}

// Indexes that the lost nodes assigned after this node's last entry are not used again:
// neither for another write, nor as the base of an increment.
func TestIndexesDoNotComeBackAfterARecovery(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		n := raftstoretest.Filled(t, true)
		n.Stop()
		r, err := offline.Recover(t.Context(), n.Config, "", "", func(offline.Recovery) error { return nil })
		if err != nil {
			t.Fatal(err)
		}
		n.Start()
		raftstoretest.CheckFilled(t, n)
		lost := r.Index + 1000
		for _, since := range []uint64{r.Index - 1, r.Index, lost} {
			var compacted *mvcc.CompactedError
			_, _, err := n.Store.Backups().Backup(t.Context(), io.Discard, raftstore.BackupOptions{Since: since})
			if !errors.As(err, &compacted) {
				t.Errorf("an increment since %d: %v", since, err)
			}
			if _, err := n.Store.FSM().Subscribe(fsm.Filter{}, since); !errors.As(err, &compacted) {
				t.Errorf("a watch from %d: %v", since, err)
			}
		}
		for range 2 {
			n.MustPut("after", "v")
			h, _, err := n.Store.Backups().Backup(t.Context(), io.Discard, raftstore.BackupOptions{})
			if err != nil {
				t.Fatal(err)
			}
			if h.Index <= lost {
				t.Errorf("index %d was given out again; the last one here was %d", h.Index, r.Index)
			}
			n.Stop()
			n.Start()
			raftstoretest.CheckFilled(t, n)
		}
	})
}

func snapshots(t *testing.T, dir string) []string {
	t.Helper()
	found, err := filepath.Glob(filepath.Join(dir, "snapshots/*[0-9]"))
	if err != nil {
		t.Fatal(err)
	}
	return found
}

// firstIndex is where the log of a node that is not running begins.
func firstIndex(t *testing.T, cfg raftstore.Config) uint64 {
	t.Helper()
	logs, err := startup.OpenLog(cfg.Files(), nil)
	if err != nil {
		t.Fatal(err)
	}
	defer logs.Close()
	first, err := logs.FirstIndex()
	if err != nil {
		t.Fatal(err)
	}
	return first
}

// Two lost nodes of three return with their data, and elect a leader before the recovered node
// starts.
func TestLostNodesThatReturnStopServing(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3)
		n := c.Followers()[0]
		n.MustPut("k", "recovered")
		c.CheckEqual()
		n.Stop()
		lost := c.Up()
		c.Leader().MustPut("k", "lost")
		confirm := func(offline.Recovery) error { return nil }
		if _, err := offline.Recover(t.Context(), n.Config, "", "", confirm); err != nil {
			t.Fatal(err)
		}
		n.Start()
		for _, old := range lost {
			testkit.Eventually(t, old.ID+" to stop serving", func() error {
				if !errors.Is(old.Store.Readable(), raftstore.ErrRemoved) {
					return errors.New("it serves reads")
				}
				return nil
			})
		}
		if got := n.MustGet("k"); got != "recovered" {
			t.Errorf("the recovered node has %q", got)
		}
	})
}

// The command does not know the node's limits of the history, and must not apply others.
func TestADeclinedRecoveryKeepsTheHistory(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		n := raftstoretest.Filled(t, true)
		_, err := n.Store.Compact(t.Context())
		require.NoError(t, err)
		n.Stop()
		cfg := n.Config
		cfg.History.MinBytes = 1
		declined := errors.New("declined")
		_, err = offline.Recover(t.Context(), cfg, "", "", func(offline.Recovery) error {
			time.Sleep(3 * time.Second)
			return declined
		})
		require.ErrorIs(t, err, declined)
		n.Start()
		history, err := n.Store.DB().History().Report()
		require.NoError(t, err)
		require.Zero(t, history.Oldest)
	})
}
