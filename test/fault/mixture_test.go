//go:build e2e

package fault

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

var (
	mixtureTime = flag.Duration("mixture", 0, "how long the mixture lasts; default 1h, with -short 2m")
	mixtureSeed = flag.Uint64("mixture-seed", 0, "the seed of the mixture's choices; default random")
	mixtureOnly = flag.String("mixture-only", "",
		"the workloads and faults of the mixture, separated by commas; default all")
)

// nodeMemory is the limit of each node, in bytes.
const nodeMemory = 1 << 30

// mixture is a cluster under heavy load and faults at the same time.
type mixture struct {
	*harness.Cluster
	t    testing.TB
	net  *harness.Network
	disk *disk // of node 1
	rand *rand.Rand
	// errors has the errors of the heavy clients, apart from documented refusals.
	errors *harness.Ledger
	pids   []int // only the test may end these processes
	// busErrors counts the processes that ended because of a full disk.
	busErrors int
	token     string // the secret of the management token
	// exists maps the name of a record to its acknowledged state; see records.
	exists sync.Map
}

// Ordinary clients run while others send the heaviest requests that the API allows and nodes
// are killed, paused, isolated, slowed down and run out of disk space. No acknowledged write is
// lost, all refusals are documented, 99 % of the successful requests outside of elections take
// less than a second, and no process ends by itself.
func BenchmarkMixture(b *testing.B) {
	length := cmp.Or(*mixtureTime, testkit.Size(2*time.Minute, time.Hour))
	m := newMixture(b)
	for end, round := time.Now().Add(length), 1; time.Now().Before(end) && !b.Failed(); round++ {
		m.round(round, min(time.Until(end), 60*time.Second))
	}
	b.Logf("%d processes were ended by a disk that was filled", m.busErrors)
}

func newMixture(t testing.TB) *mixture {
	t.Helper()
	seed := *mixtureSeed
	if seed == 0 {
		seed = rand.Uint64()
	}
	t.Logf("choices: -args -mixture-seed=%d", seed)
	m := &mixture{
		t:      t,
		net:    harness.NewNetwork(t, 3),
		rand:   rand.New(rand.NewPCG(seed, 0)),
		errors: harness.NewLedger(""),
	}
	o := m.net.Options()
	m.token = strings.TrimSpace(harness.NewSecret())
	tokenFile := filepath.Join(t.TempDir(), "admin.token")
	must(t, os.WriteFile(tokenFile, []byte(m.token), 0o600))
	o.Env["KONSUL_ACL_ENABLED"], o.Env["KONSUL_ACL_BOOTSTRAP_TOKEN_FILE"] = "true", tokenFile
	inside := o.Prefix
	o.Prefix = func(i int) []string { return append(inside(i), limitMemory(t, m.net.Name(i), nodeMemory)...) }
	o.DataDir = func(i int) string {
		d := newMemoryDisk(t, "ext4", 2500)
		if i == 0 {
			m.disk = d
		}
		return filepath.Join(d.mount, "data")
	}
	m.Cluster = harness.Start(t, o)
	for _, n := range m.Nodes {
		m.pids, n.Token = append(m.pids, n.PID()), m.token
	}
	return m
}

// choose returns one of the workloads or faults that -mixture-only allows.
func choose[F any](r *rand.Rand, all []named[F]) named[F] {
	only := strings.Split(*mixtureOnly, ",")
	allowed := slices.DeleteFunc(slices.Clone(all), func(n named[F]) bool {
		return *mixtureOnly != "" && !slices.Contains(only, n.name)
	})
	return allowed[r.IntN(len(allowed))]
}

// named is a workload or a fault.
type named[F any] struct {
	name string
	run  F
}

// round runs ordinary clients, two heavy workloads at a time and one fault after another for d.
// Then it lets the cluster recover and compares its state with the clients' records.
func (m *mixture) round(number int, d time.Duration) {
	elections := m.WatchElections()
	clients := m.StartClients(fmt.Sprintf("ordinary/%04d", number), 8, 128, 10*time.Millisecond)
	ctx, cancel := context.WithTimeout(m.t.Context(), d)
	defer cancel()
	var wg sync.WaitGroup
	var log history
	for range 2 {
		r := rand.New(rand.NewPCG(m.rand.Uint64(), 0))
		wg.Go(func() {
			for ctx.Err() == nil {
				w := choose(r, workloads)
				log.begin(w.name)
				w.run(ctx, m, r)
				log.end(w.name)
			}
		})
	}
	for ctx.Err() == nil {
		harness.Hold(ctx, time.Duration(1+m.rand.IntN(5))*time.Second)
		f := choose(m.rand, faults)
		log.begin(f.name)
		f.run(ctx, m, m.rand.IntN(len(m.Nodes)))
		log.end(f.name)
	}
	wg.Wait()
	for i, n := range m.Nodes {
		if !n.Running() || n.PID() != m.pids[i] {
			m.t.Fatalf("round %d: the process of %s has ended by itself:\n%s", number, n.Name, log.String())
		}
		n.WaitReady(testkit.Timeout)
	}
	clients.Stop()
	elections.Stop()
	took := clients.Percentile(0.99, elections)
	m.t.Logf("round %d: %d requests, 99 %% below %s, longest %s; %s",
		number, took.N, took.At.Round(time.Millisecond), took.Longest.Round(time.Millisecond), log.String())
	m.t.Logf("the slow ones began at and took: %s", strings.Join(took.Slow, ", "))
	testkit.AtMost(m.t, "99th percentile of the ordinary requests", took.At, time.Second)
	if took.N == 0 {
		m.t.Errorf("round %d: no ordinary request succeeded", number)
	}
	clients.NoWrongErrors(m.t)
	m.errors.NoWrongErrors(m.t)
	m.Verify(m.t, clients.Ledger)
	m.verifyRecords()
	m.clear()
}

// clear deletes all keys, so that the data of an hour fits on the disk.
func (m *mixture) clear() {
	m.insist(m.Nodes[0], "DELETE /kv?all=true", "")
}

// history records the times of workloads and faults, for the log of the test.
type history struct {
	mu   sync.Mutex
	from time.Time
	b    strings.Builder
}

func (h *history) note(sign, what string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.from.IsZero() {
		h.from = time.Now()
	}
	fmt.Fprintf(&h.b, " %.1f%s%s", time.Since(h.from).Seconds(), sign, what)
}

func (h *history) begin(what string) { h.note("+", what) }
func (h *history) end(what string)   { h.note("-", what) }

func (h *history) String() string {
	h.mu.Lock()
	defer h.mu.Unlock()
	return strings.TrimSpace(h.b.String())
}
