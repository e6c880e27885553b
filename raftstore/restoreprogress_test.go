package raftstore_test

import (
	"io"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/raftstoretest"
)

// hookedLogger runs the hook of a message in the goroutine that logs it, so that a test can act at
// that point.
type hookedLogger struct {
	hclog.Logger
	hooks map[string]func()
}

func (l hookedLogger) Named(string) hclog.Logger    { return l }
func (l hookedLogger) With(...any) hclog.Logger     { return l }
func (l hookedLogger) Info(msg string, args ...any) { l.Log(hclog.Info, msg, args...) }
func (l hookedLogger) Warn(msg string, args ...any) { l.Log(hclog.Warn, msg, args...) }

func (l hookedLogger) Log(level hclog.Level, msg string, args ...any) {
	l.Logger.Log(level, msg, args...)
	if hook := l.hooks[msg]; hook != nil {
		hook()
	}
}

// observeSnapshots makes a snapshot due after every entry, and writes all levels of the log to out.
func observeSnapshots(cfg *raftstore.Config, out io.Writer, hooks map[string]func()) {
	cfg.SnapshotThreshold = 1
	cfg.SnapshotInterval = time.Second
	cfg.Logger = hookedLogger{hclog.New(&hclog.LoggerOptions{Level: hclog.Debug, Output: out}), hooks}
}

func TestEveryNodeReportsARestoreAndLogsNoError(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var c *raftstoretest.Cluster
		wantProgress := func(want wire.RestoreProgress, nodes ...*raftstoretest.Node) {
			for _, n := range nodes {
				got, err := n.Store.RestoreProgress()
				assert.NoError(t, err)
				assert.Equal(t, want, got, n.ID)
			}
		}
		const piece = command.MaxRestoreChunk
		log := new(testkit.Log)
		c = raftstoretest.New(t, 3, func(i int, cfg *raftstore.Config) {
			observeSnapshots(cfg, log, map[string]func(){"the state was replaced by a backup": func() {
				wantProgress(wire.RestoreProgress{Phase: wire.RestoreBuilding, DoneBytes: piece, TotalBytes: piece},
					c.Nodes[i])
			}})
		})
		c.Leader().MustPut("a", "saved")
		saved := raftstoretest.Save(t, c.Leader(), 0)
		c.Leader().Store.AroundFastForwards(func(state io.Reader, install func(io.Reader) error) error {
			time.Sleep(3 * time.Second) // a snapshot becomes due on every node
			wantProgress(wire.RestoreProgress{Phase: wire.RestoreFinishing}, c.Nodes...)
			return install(state)
		})
		for _, step := range []*command.Restore{
			{Step: command.Restore_BEGIN, Id: "earlier", Node: "other"},
			{Step: command.Restore_CHUNK, Id: "earlier", Data: []byte("x")},
		} {
			_, err := c.Leader().Store.Apply(t.Context(), raftstore.Own("test", step))
			require.NoError(t, err)
		}
		c.CheckEqual()
		wantProgress(wire.RestoreProgress{Phase: wire.RestoreReplicating, DoneBytes: piece}, c.Nodes...)
		log.Take()

		restore(t, c.Followers()[0], saved)
		c.CheckEqual()
		wantProgress(wire.RestoreProgress{Phase: wire.RestoreNone}, c.Nodes...)
		require.Len(t, log.Lines("replaced by a backup"), 3)
		require.Empty(t, log.Lines("failed to take snapshot"))
		require.Empty(t, log.Lines("[ERROR]"))
	})
}

func TestARestoreCancelsASnapshotWithoutAnError(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		log := new(testkit.Log)
		writing, restored := make(chan struct{}), make(chan struct{})
		hold := map[string]func(){"starting snapshot up to": sync.OnceFunc(func() {
			close(writing)
			<-restored
		})}
		n := raftstoretest.New(t, 1, func(_ int, cfg *raftstore.Config) { observeSnapshots(cfg, log, hold) }).Leader()
		n.MustPut("a", "saved")
		<-writing
		restore(t, n, raftstoretest.Save(t, n, 0))
		close(restored)
		testkit.Until(t, "the snapshot to end", func() bool { return len(log.Lines("dropped a snapshot")) > 0 })
		require.Empty(t, log.Lines("[ERROR]"))
	})
}
