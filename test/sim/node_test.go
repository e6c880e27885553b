//go:build failpoints

package sim

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime/pprof"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/native"
	"github.com/neogan74/konsul/api/ui"
	"github.com/neogan74/konsul/cluster"
	"github.com/neogan74/konsul/consul"
	"github.com/neogan74/konsul/consul/catalog"
	"github.com/neogan74/konsul/internal/backup"
	enginehistory "github.com/neogan74/konsul/internal/persistence/history"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/persistence/store"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/service/admin"
	"github.com/neogan74/konsul/service/backups"
	"github.com/neogan74/konsul/service/registry/reconcile"
)

// node is a Node in a bubble.
type node struct {
	Settings
	world *bubbleWorld
	ip    string
	// expect is the node's bootstrap_expect.
	expect int
	// clockError is how far the node's wall clock is ahead.
	clockError time.Duration
	// dir is the data directory. Each kill moves it.
	dir     string
	process *process // nil after Kill
	resume  func()
	disk    disk
	hold    atomic.Pointer[hold] // the last one
}

// process is one run of a node, from its start to its end.
type process struct {
	node    *node
	name    string
	sockets *sockets
	// terminated and killed are closed by the signal, and ended when the last part has stopped.
	terminated, killed, ended chan struct{}
	// hurry ends when the failpoints must stop sleeping, so that a stop ends in time.
	hurry   context.Context
	hurryUp func()
	// paused is not nil during a pause, and is closed at its end.
	paused atomic.Pointer[chan struct{}]
}

func (n *node) ID() string                { return n.Settings.ID }
func (n *node) DataPath() string          { return n.dir }
func (n *node) Addrs() (api, raft string) { return n.ip + ":8500", n.ip + ":7000" }

func (n *node) Start() {
	p := &process{
		node: n, sockets: n.world.net.newSockets(n.ip),
		terminated: make(chan struct{}), killed: make(chan struct{}), ended: make(chan struct{}),
	}
	p.hurry, p.hurryUp = context.WithCancel(context.Background())
	n.process = p
	n.world.register(p)
	dir, join := n.dir, n.world.addresses()
	n.world.running.Go(func() {
		// All goroutines of the node inherit the label, from which a failpoint knows its process.
		pprof.SetGoroutineLabels(pprof.WithLabels(context.Background(), pprof.Labels(processLabel, p.name)))
		err := p.run(dir, join)
		if isClosed(p.killed) {
			_ = os.RemoveAll(dir)
		} else if err != nil {
			n.world.t.Errorf("%s has ended with an error: %v", n.ID(), err)
		}
		p.sockets.closeAll()
		close(p.ended)
	})
}

func (n *node) Terminate() {
	close(n.process.terminated)
	time.AfterFunc(5*time.Second, n.process.hurryUp)
}

// Kill cannot end goroutines. So it copies the data directory while all of them are blocked, which
// gives the files that kill -9 leaves at this moment. The old process loses its sockets, and then
// stops on the original files, where it affects nothing.
func (n *node) Kill() {
	p := n.process
	if p == nil {
		return
	}
	n.process = nil
	synctest.Wait()
	if isClosed(p.ended) {
		return
	}
	original := n.dir
	n.dir = n.world.newDataDir()
	if err := copyDir(original, n.dir); err != nil {
		n.world.t.Fatalf("copying the data directory of %s: %v", n.ID(), err)
	}
	p.sockets.closeAll()
	close(p.killed)
	p.hurryUp()
}

// Pause holds back all data from and to the node, and stops each of its goroutines at the next
// failpoint. Unlike SIGSTOP, it cannot stop the node's timers.
func (n *node) Pause() {
	p, resumed := n.process, make(chan struct{})
	p.paused.Store(&resumed)
	plugIn := n.world.Unplug(n)
	n.resume = func() {
		p.paused.Store(nil)
		close(resumed)
		plugIn()
	}
}

func (n *node) Resume() { n.resume() }

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// run starts the parts of a node in the order of package server, and stops them after a signal.
func (p *process) run(dir string, join []string) error {
	n := p.node
	log := hclog.New(&hclog.LoggerOptions{
		Name:        n.ID(),
		Level:       n.world.logLevel,
		Output:      processLog{p},
		DisableTime: true,
	})
	apiAddr, raftAddr := n.Addrs()
	metrics := prometheus.NewRegistry()
	store, err := raftstore.Open(raftstore.Config{
		NodeID: n.ID(), DataDir: dir, BindAddr: raftAddr, Network: p.sockets, SyncWrites: true,
		Heartbeat: n.Timeout, Election: n.Timeout,
		SnapshotInterval: n.SnapshotInterval, SnapshotThreshold: n.SnapshotThreshold,
		TrailingLogs: n.TrailingLogs, MaxAppendEntries: n.MaxAppendEntries, QueueDepth: n.QueueDepth,
		SegmentSize: 1 << 20, Badger: store.BadgerOptions{ValueLogFileSize: 1 << 20}, Logger: log, Registerer: metrics,
		History: mvcc.History{
			NoWatermarkDelay: n.NoWatermarkDelay,
			Limits:           enginehistory.Limits{Retention: n.Limits.Retention, MinBytes: n.Limits.Bytes},
		},
		WallClock:      func() time.Time { return time.Now().Add(n.clockError) },
		BootstrapToken: sha256.Sum256([]byte(ManagementSecret)),
		Fatal:          func(err error) { panic(fmt.Sprintf("%s cannot continue: %v", p.name, err)) },
	})
	if err != nil {
		return err
	}
	listener, err := p.sockets.Listen("tcp", apiAddr)
	if err != nil {
		return errors.Join(err, store.Close())
	}
	manager := cluster.New(cluster.Config{
		RaftAddr:        raftAddr,
		APIAddr:         apiAddr,
		DataDir:         dir,
		BootstrapExpect: n.expect,
		Join:            join,
		Network:         p.sockets,
		Logger:          log,
	}, store)
	svc := service.New(service.Config{
		Backups: backups.Config{SpoolDir: filepath.Dir(dir)}, Logger: log,
		ACL: n.world.RequiresTokens(), Admin: admin.Config{HealthTimeout: store.MinTimeout() * 4 / 5},
	}, service.NodeOf(store), manager)
	root := native.Frontend(svc, native.Config{Registerer: metrics, Gatherer: metrics})
	root.Routes = append(root.Routes, consul.HostRoutes(svc, "", "")...)
	server := api.New(api.Config{Registerer: metrics}, svc, root, ui.New(svc).Frontend())
	http := server.HTTPServer()
	go func() { _ = http.Serve(server.Limit(listener)) }()
	ctx, leave := context.WithCancel(context.Background())
	managed := make(chan error, 1)
	go func() { managed <- manager.Run(ctx) }()
	nodes := reconcile.Start(store, reconcile.Config{Name: n.ID()}, log)
	stopBackups := p.startBackups(store, log)

	graceful := 15 * time.Second
	select {
	case <-p.terminated:
	case <-p.killed:
		graceful = 0
	}
	ctx, cancel := context.WithTimeout(context.Background(), graceful)
	defer cancel()
	server.Drain()
	server.Settle(ctx)
	if store.IsLeader() {
		_ = store.Transfer(ctx, "") // if it fails, the others elect a leader
	}
	_ = http.Shutdown(ctx)
	_ = http.Close()
	nodes.Close()
	leave()
	stopBackups()
	return errors.Join(<-managed, store.Shutdown(ctx))
}

// startBackups runs the schedule of backups, if the world has a bucket.
func (p *process) startBackups(store *raftstore.Store, log hclog.Logger) (stop func()) {
	w := p.node.world
	if w.bucket == nil {
		return func() {}
	}
	schedule := &backup.Schedule{
		Node:      store.Backups(),
		Store:     w.bucket,
		Mine:      store.IsLeader,
		Every:     20 * time.Second,
		Increment: 2 * time.Second,
		Keep:      2,
		Log:       log.Named("backup"),
	}
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { schedule.Run(ctx) })
	return func() {
		cancel()
		running.Wait()
		if schedule.Status().BrokenChains > 0 && w.bucket.damaged.Load() == 0 {
			w.t.Errorf("seed %d: %s has reported a broken chain, but no file was damaged", w.seed, p.name)
		}
		if isClosed(p.killed) {
			return
		}
		if err := schedule.SaveLast(context.Background(), true); err != nil {
			log.Error("saving a last backup failed", "error", err)
		}
	}
}

// processLog writes the log of a process until it is killed.
type processLog struct{ p *process }

func (l processLog) Write(line []byte) (int, error) {
	if !isClosed(l.p.killed) {
		w := l.p.node.world
		w.detail(Line(time.Since(w.begin), "%s", line[:len(line)-1]))
	}
	return len(line), nil
}

// copyDir copies a directory that does not change meanwhile.
func copyDir(from, to string) error {
	return fs.WalkDir(os.DirFS(from), ".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case name == "." && errors.Is(err, fs.ErrNotExist): // the node has not created it yet
			return nil
		case err != nil:
			return err
		case d.IsDir():
			return os.Mkdir(filepath.Join(to, name), 0o700)
		}
		return copySparse(filepath.Join(from, name), filepath.Join(to, name))
	})
}

// copySparse copies a file without its holes. Most bytes of Badger's files are in holes.
func copySparse(from, to string) error {
	src, err := os.Open(from)
	if err != nil {
		return err
	}
	defer src.Close()
	dst, err := os.OpenFile(to, os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer dst.Close()
	for end := int64(0); ; {
		start, err := src.Seek(end, unix.SEEK_DATA)
		if errors.Is(err, unix.ENXIO) { // no data follows
			size, err := src.Seek(0, io.SeekEnd)
			return errors.Join(err, dst.Truncate(size))
		}
		if err == nil {
			end, err = src.Seek(start, unix.SEEK_HOLE)
		}
		if err == nil {
			_, err = io.Copy(io.NewOffsetWriter(dst, start), io.NewSectionReader(src, start, end-start))
		}
		if err != nil {
			return err
		}
	}
}

// An agent falls silent for hostTTL, so that its next renewal races with the expiry.
func TestAgentsKnowTheLeaseOfAHost(t *testing.T) {
	require.Equal(t, catalog.HostTTL, hostTTL)
}
