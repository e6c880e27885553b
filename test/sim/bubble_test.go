//go:build failpoints

package sim

import (
	"bytes"
	"context"
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/clock/sleep"
	"github.com/neogan74/konsul/internal/failpoint"
	"github.com/neogan74/konsul/raftstore/datadir"
)

// bubbleWorld is a World of whole nodes in a testing/synctest bubble. It intercepts the failpoints,
// so a process can have only one at a time.
type bubbleWorld struct {
	t     *testing.T
	seed  uint64
	begin time.Time
	// dir has the data directories.
	dir string
	// timeline gets long sleeps, and detail the logs of the nodes.
	timeline, detail func(line string)
	logLevel         hclog.Level

	net     *network
	clients []*sockets
	bucket  *Bucket
	nodes   []*node
	running sync.WaitGroup
	stalls  chan Node
	sleeps  atomic.Bool
	// overlapped is set when a leader has sent entries before the response to earlier ones.
	overlapped atomic.Bool

	mu        sync.Mutex
	processes map[string]*process
	journal   []Applied
}

func newBubbleWorld(t *testing.T, seed uint64, timeline, detail func(string)) *bubbleWorld {
	t.Helper()
	w := &bubbleWorld{
		t:         t,
		seed:      seed,
		begin:     time.Now(),
		dir:       t.TempDir(),
		timeline:  timeline,
		detail:    detail,
		logLevel:  hclog.Info,
		net:       newNetwork(seed),
		stalls:    make(chan Node),
		processes: map[string]*process{},
	}
	for _, ip := range clientIPs {
		w.clients = append(w.clients, w.net.newSockets(ip))
	}
	// Backups hold back the history and add entries, which could hide other defects.
	if seed%3 != 0 {
		w.bucket = &Bucket{files: map[string][]byte{}}
	}
	failpoint.Intercept(w)
	t.Cleanup(w.running.Wait)
	return w
}

func (w *bubbleWorld) RequiresTokens() bool { return w.seed%2 == 1 }

func (w *bubbleWorld) NewNode(s Settings, founding int) Node {
	n := &node{Settings: s, world: w, ip: fmt.Sprint(nodeNetwork, len(w.nodes)+1), dir: w.newDataDir()}
	n.clockError = time.Duration(len(w.nodes)%3-1) * 3 * time.Second
	if len(w.nodes) < founding {
		n.expect = founding
	}
	w.nodes = append(w.nodes, n)
	return n
}

// newDataDir returns a path that does not exist yet. Its last part is always the same, because the
// names of some failpoints have it.
func (w *bubbleWorld) newDataDir() string {
	parent, err := os.MkdirTemp(w.dir, "")
	require.NoError(w.t, err)
	return filepath.Join(parent, "data")
}

func (w *bubbleWorld) Dial(ctx context.Context, network, addr string) (net.Conn, error) {
	from := w.clients[rand.IntN(len(w.clients))]
	return from.DialContext(ctx, network, addr)
}

func (w *bubbleWorld) Network() Network     { return w.net }
func (w *bubbleWorld) Hardware() Hardware   { return w }
func (w *bubbleWorld) Bucket() *Bucket      { return w.bucket }
func (w *bubbleWorld) Stalls() <-chan Node  { return w.stalls }
func (w *bubbleWorld) RandomSleeps(on bool) { w.sleeps.Store(on) }

func (w *bubbleWorld) Journal() ([]Applied, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clip(w.journal), nil
}

// addresses returns the API addresses of all nodes.
func (w *bubbleWorld) addresses() (all []string) {
	for _, n := range w.nodes {
		api, _ := n.Addrs()
		all = append(all, api)
	}
	return all
}

// register gives a process its name, such as "n2.5" for the fifth process of the run.
func (w *bubbleWorld) register(p *process) {
	w.mu.Lock()
	defer w.mu.Unlock()
	p.name = fmt.Sprint(p.node.ID(), ".", len(w.processes)+1)
	w.processes[p.name] = p
}

// processLabel is the pprof label with the name of a goroutine's process. With the setting
// tracebacklabels, the first line of a stack trace has it.
const processLabel = "process"

var processInTrace = regexp.MustCompile(processLabel + `"?: "?(n\d+\.\d+)`)

// caller returns the process of the calling goroutine, or nil if that process was killed.
func (w *bubbleWorld) caller() *process {
	trace := make([]byte, 200)
	trace = trace[:runtime.Stack(trace, false)]
	match := processInTrace.FindSubmatch(trace)
	if match == nil {
		panic(fmt.Sprintf("a goroutine at a failpoint has no label: %s", trace))
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	p := w.processes[string(match[1])]
	if isClosed(p.killed) {
		return nil
	}
	return p
}

// Applying implements failpoint.Handler.
func (w *bubbleWorld) Applying(e failpoint.Entry) {
	p := w.caller()
	if p == nil {
		return
	}
	e.Data = bytes.Clone(e.Data)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.journal = append(w.journal, Applied{e, p.node.ID()})
}

// hold is a call of HoldAt.
type hold struct {
	point             string
	reached, released chan struct{}
}

func (w *bubbleWorld) HoldAt(n Node, point string) (reached <-chan struct{}, release func()) {
	h := &hold{point, make(chan struct{}, 1), make(chan struct{})}
	n.(*node).hold.Store(h)
	return h.reached, func() { close(h.released) }
}

func (p *process) awaitRelease(point string) {
	h := p.node.hold.Load()
	if h == nil || h.point != point {
		return
	}
	select {
	case h.reached <- struct{}{}:
	default:
	}
	<-h.released
}

// copiedLine is in the timeline once for each file that a collection has written.
const copiedLine = "has copied blobs"

const (
	// pipelineOverlap is the failpoint before a message that overlaps with an earlier one.
	pipelineOverlap = "pipeline.overlap"
	// overlappedLine is in the timeline once if a leader has reached it.
	overlappedLine = "overlaps its messages"
)

// Hit implements failpoint.Handler.
func (w *bubbleWorld) Hit(name string) {
	if strings.HasSuffix(name, "/"+datadir.LogStateFile) {
		return // raft-wal holds a sync.Mutex here, so a sleep or a pause would stop the clock
	}
	p := w.caller()
	if p == nil {
		return
	}
	p.node.disk.awaitSync(p.hurry, name)
	switch name {
	case afterCopies:
		w.timeline(Line(time.Since(w.begin), "%s %s", p.node.ID(), copiedLine))
	case pipelineOverlap:
		before := w.overlapped.Swap(true)
		if !before {
			w.timeline(Line(time.Since(w.begin), "%s %s", p.node.ID(), overlappedLine))
		}
	case "engine.before-reset": // the rebuilt engine would pass all other checks
		w.t.Errorf("seed %d: %s rebuilds its engine, which no fault has damaged", w.seed, p.name)
	}
	p.awaitRelease(name)
	d := w.delay(name)
	if d >= time.Second {
		w.timeline(Line(time.Since(w.begin), "%s sleeps %.1f s at %s", p.node.ID(), d.Seconds(), name))
		select {
		case w.stalls <- p.node:
		default:
		}
	}
	if d > 0 {
		_ = sleep.For(p.hurry, d)
	}
	if resumed := p.paused.Load(); resumed != nil {
		select {
		case <-*resumed:
		case <-p.hurry.Done():
		}
	}
}

// slowness describes the sleeps at a failpoint.
type slowness struct {
	chance            float64
	shortest, longest time.Duration
	// lasts makes the sleeps continue while RandomSleeps is off. They imitate a step with much
	// data.
	lasts bool
}

// The seed chooses one item of these lists for each failpoint.
var (
	// Every write passes a frequent failpoint.
	frequentSteps = []slowness{
		{}, {}, {chance: 0.3, longest: 20 * time.Millisecond}, {chance: 0.01, longest: time.Second},
		{chance: 0.003, longest: 8 * time.Second},
	}
	// The time of an expensive step depends on the size of the data.
	expensiveSteps = []slowness{
		{}, {}, {chance: 1, longest: 200 * time.Millisecond, lasts: true},
		{chance: 1, shortest: 2 * time.Second, longest: 4 * time.Second, lasts: true},
		{chance: 0.5, longest: 15 * time.Second},
	}
	// A rewrite of the history or of blobs must sleep often enough for a kill to meet it.
	rewriteSteps = []slowness{
		{},
		{chance: 0.5, longest: 100 * time.Millisecond},
		{chance: 0.05, longest: 3 * time.Second},
	}
	// A sweep takes no simulated time, so only a late start lets requests meet a range tombstone.
	sweepStarts = []slowness{
		{},
		{chance: 1, longest: time.Second},
		{chance: 1, longest: time.Second},
		{chance: 1, longest: 4 * time.Second},
	}
	// A run has few large changes, so faults and timeouts must meet most of them.
	partSteps = []slowness{
		{chance: 1, shortest: partPause, longest: 2 * partPause},
		{chance: 1, shortest: partPause, longest: 2 * partPause},
		{chance: 1, shortest: partPause, longest: 3 * time.Second},
	}
	otherSteps = []slowness{
		{}, {}, {}, {}, {}, {}, {}, {}, {chance: 1, longest: 50 * time.Millisecond},
		{chance: 1, longest: 50 * time.Millisecond},
		{chance: 0.2, longest: 2 * time.Second}, {chance: 0.1, longest: 12 * time.Second},
	}
)

// delay returns how long a node sleeps at a failpoint this time. A new failpoint needs no entry
// here.
func (w *bubbleWorld) delay(name string) time.Duration {
	choices := otherSteps
	switch {
	case strings.HasPrefix(name, "history.rewrite-"), strings.HasPrefix(name, "collect."):
		choices = rewriteSteps
	case name == "apply.before-batch" || name == "raftlog.before-append" || name == raftSync ||
		name == pipelineOverlap || strings.HasPrefix(name, "history."):
		choices = frequentSteps
	case name == "change.after-part":
		choices = partSteps
	case name == "sweep.before-start":
		choices = sweepStarts
	case strings.HasSuffix(name, ".scan") ||
		slices.Contains([]string{"snapshot.after-stream", "replace.after-fill", "restore.before-jump"}, name):
		choices = expensiveSteps
	}
	hash := fnv.New64()
	_, _ = hash.Write([]byte(name))
	s := pick(rand.New(rand.NewPCG(w.seed, hash.Sum64())), choices...)
	if rand.Float64() >= s.chance || (!s.lasts && !w.sleeps.Load()) {
		return 0
	}
	return s.shortest + rand.N(s.longest-s.shortest)
}
