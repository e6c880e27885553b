package sim

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/neogan74/konsul/test/harness"
)

// processSleeps are the actions of the failpoints in a process. Every write passes the last four.
const processSleeps = "*=random(0.2,300ms);" +
	"apply.before-batch=random(0.01,300ms);" +
	"raftlog.before-append=random(0.01,300ms);" +
	"history.before-write=random(0.01,300ms);" +
	"raftlog.sync=random(0.01,300ms)"

// processWorld is a World of real processes, built with failpoints.
type processWorld struct {
	t       testing.TB
	options harness.Options
	network Network
	cluster *harness.Cluster
	// journals has the node of each journal file. A kill may cut the last line off, so each
	// start has a new file.
	journals map[string]string
	nodes    int
}

// Processes returns a World of real processes on loopback addresses. It cannot disturb links.
func Processes(t testing.TB) World {
	t.Helper()
	return newProcessWorld(t)
}

func newProcessWorld(t testing.TB) *processWorld {
	t.Helper()
	harness.Binary(t, harness.Failpoints) // so that the build is not a part of the timeline
	return &processWorld{t: t, journals: map[string]string{}}
}

// ProcessesInNamespaces returns a World of real processes, each in a network namespace, for a
// cluster that begins with the given number of nodes. It can cut links, but not slow them down. The
// package must use harness.MainInNamespaces.
func ProcessesInNamespaces(t testing.TB, nodes int) World {
	t.Helper()
	w, network := newProcessWorld(t), harness.NewNetwork(t, nodes+maxJoins)
	w.options, w.network = network.Options(), namespaces{t, network}
	return w
}

func (w *processWorld) NewNode(s Settings, founding int) Node {
	if w.cluster == nil {
		w.options.Nodes, w.options.Variant = founding, harness.Failpoints
		w.cluster = harness.New(w.t, w.options)
	}
	if w.nodes >= founding {
		w.cluster.AddNode()
	}
	n := &processNode{Node: w.cluster.Nodes[w.nodes], world: w, id: s.ID, number: w.nodes, failpoints: processSleeps}
	if s.NoWatermarkDelay {
		n.failpoints += ";watermark.no-delay=on"
	}
	w.nodes++
	for name, value := range map[string]any{
		"NODE_ID":            s.ID,
		"HEARTBEAT_TIMEOUT":  s.Timeout,
		"ELECTION_TIMEOUT":   s.Timeout,
		"SNAPSHOT_INTERVAL":  s.SnapshotInterval,
		"SNAPSHOT_THRESHOLD": s.SnapshotThreshold,
		"TRAILING_LOGS":      s.TrailingLogs,
		"MAX_APPEND_ENTRIES": s.MaxAppendEntries,
	} {
		n.SetEnv("KONSUL_RAFT_"+name, fmt.Sprint(value))
	}
	return n
}

func (w *processWorld) Dial(ctx context.Context, network, addr string) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, network, addr)
}

func (w *processWorld) Network() Network    { return w.network }
func (w *processWorld) Hardware() Hardware  { return nil }
func (w *processWorld) Bucket() *Bucket     { return nil }
func (w *processWorld) Stalls() <-chan Node { return nil }

// RandomSleeps does nothing: the sleeps of a process are too short to stop its progress.
func (w *processWorld) RandomSleeps(bool) {}

// RequiresTokens implements World.
func (w *processWorld) RequiresTokens() bool { return false }

func (w *processWorld) Journal() (journal []Applied, err error) {
	for path, node := range w.journals {
		text, err := os.ReadFile(path)
		if err != nil && !os.IsNotExist(err) {
			return nil, err
		}
		complete := text[:bytes.LastIndexByte(text, '\n')+1]
		for line := range bytes.Lines(complete) {
			e := Applied{Node: node}
			if err := json.Unmarshal(line, &e.Entry); err != nil {
				return nil, fmt.Errorf("%s: %w", path, err)
			}
			journal = append(journal, e)
		}
	}
	return journal, nil
}

// processNode is a Node of a processWorld.
type processNode struct {
	*harness.Node
	world      *processWorld
	id         string
	number     int
	failpoints string
	// mustRun is set from a start to the next signal that ends the process.
	mustRun bool
}

func (n *processNode) ID() string                { return n.id }
func (n *processNode) DataPath() string          { return n.DataDir }
func (n *processNode) Addrs() (api, raft string) { return n.HTTP, n.Raft }

func (n *processNode) Start() {
	journal := filepath.Join(n.Dir, fmt.Sprint("journal-", len(n.world.journals)))
	n.world.journals[journal] = n.id
	n.SetEnv("KONSUL_FAILPOINTS", n.failpoints+";journal="+journal)
	n.Node.Start()
	n.mustRun = true
}

func (n *processNode) Terminate() {
	n.expectEnd()
	n.Node.Terminate()
}

func (n *processNode) Kill() {
	n.expectEnd()
	n.Kill9()
}

func (n *processNode) expectEnd() {
	if n.mustRun && !n.Running() {
		n.world.t.Errorf("the process of %s has ended by itself", n.id)
	}
	n.mustRun = false
}

// namespaces is the Network of a processWorld.
type namespaces struct {
	t testing.TB
	*harness.Network
}

func (n namespaces) Cut(from, to Node) (heal func()) {
	receiver, sender := to.(*processNode).number, from.(*processNode).number
	n.Deafen(receiver, sender)
	return func() { n.Undeafen(receiver, sender) }
}

func (n namespaces) Slow(Node, Node, time.Duration, int) (heal func()) {
	n.t.Fatal("links between processes cannot be slow: leave slow-link and delay out of Options.Faults")
	return nil
}
