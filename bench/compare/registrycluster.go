package compare

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/neogan74/konsul/test/harness"
)

// The ports of each node. They are not the defaults, so that another node may run on the machine.
const apiPort, raftPort, dnsPort = "18500", "17000", "18600"

// registry is a cluster with a registry of one size, and its clients.
type registry struct {
	konsul
	cfg     *registryConfig
	dir     string
	hosts   []string
	clients []*harness.Client
	term    uint64 // of the first leader
	result  registryResult

	// flapped gets a value when a blocking query returns another status of the flapping check.
	flapped                chan struct{}
	beats, wakeups, failed atomic.Int64
	// stopWatching ends the blocking queries and the samples of memory, and waits for them.
	stopWatching func()
}

func newRegistry(cfg *registryConfig, number, size int) *registry {
	r := &registry{
		cfg:          cfg,
		dir:          filepath.Join(cfg.dir, fmt.Sprint(number+1)),
		hosts:        hostsOf(0, 100+number, members, false),
		flapped:      make(chan struct{}, cfg.queries),
		stopWatching: func() {},
	}
	r.result = registryResult{instances: size, background: map[bool][]float64{},
		cpu: make([][]float64, len(registryRequests)), response: make([]int, len(registryRequests))}
	for _, host := range r.hosts {
		r.addresses = append(r.addresses, "http://"+host+":"+apiPort)
		r.clients = append(r.clients, harness.NewClient(host+":"+apiPort))
	}
	return r
}

func (r *registry) close() {
	r.stopWatching()
	r.stop()
}

// start starts a node and appends it to the processes.
func (r *registry) start(node int) error {
	host := r.hosts[node]
	env := []string{"KONSUL_JOIN=" + strings.Join(r.addresses, ","), fmt.Sprint("KONSUL_BOOTSTRAP_EXPECT=", members),
		"KONSUL_HOST=" + host, "KONSUL_PORT=" + apiPort, "KONSUL_RAFT_BIND_ADDR=" + host + ":" + raftPort,
		"KONSUL_DNS_ADDR=" + host + ":" + dnsPort, "KONSUL_NODE_NAME=server" + fmt.Sprint(node+1),
		"KONSUL_HTTP_LOCAL_PROXY=true"} // the clients stand for other machines
	limited := fmt.Sprintf(`ulimit -d %d && exec "$0" agent`, r.cfg.memory<<10)
	return r.add(filepath.Join(r.dir, fmt.Sprint(node+1)), env, "sh", "-c", limited, r.cfg.binary)
}

// setUp starts the nodes, registers the instances and starts the blocking queries.
func (r *registry) setUp(ctx context.Context) (err error) {
	if err := checkFree(r.hosts, apiPort); err != nil {
		return err
	}
	for node := range members {
		if err := r.start(node); err != nil {
			return err
		}
	}
	if err := r.ready(ctx, func() error { return r.find(ctx) }); err != nil {
		return err
	}
	r.term, err = r.currentTerm(ctx)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	var watchers sync.WaitGroup
	r.stopWatching = func() {
		cancel()
		watchers.Wait()
	}
	watchers.Go(func() {
		for ; ctx.Err() == nil; harness.Hold(ctx, 100*time.Millisecond) {
			r.sampleMemory()
		}
	})
	begin := time.Now()
	if err := r.fill(ctx); err != nil {
		return err
	}
	r.result.fill = time.Since(begin)
	return r.startQueries(ctx, &watchers)
}

func (r *registry) sampleMemory() {
	for _, pid := range r.pids() {
		size, _ := harness.ProcessMemory(pid) // ready reports a node that has ended
		r.result.peak = max(r.result.peak, size)
	}
}

func (r *registry) currentTerm(ctx context.Context) (term uint64, err error) {
	for _, address := range r.addresses {
		var status harness.Status
		err = errors.Join(err, r.request(ctx, http.MethodGet, address+"/cluster/status", nil, &status))
		term = max(term, status.Term)
	}
	return term, err
}

// count records a failed request, and prints the first few.
func (r *registry) count(err error) {
	if err != nil && r.failed.Add(1) <= 3 {
		fmt.Fprintf(os.Stderr, "%d instances: %v\n", r.result.instances, err)
	}
}

// timed calls work, with or without heartbeats beside it. It returns the servers' CPU time and the
// duration. A slow response does not delay the next heartbeat.
func (r *registry) timed(ctx context.Context, heartbeats bool, work func()) (cpu, wall time.Duration) {
	var beats sync.WaitGroup
	var done atomic.Bool
	begin := time.Now()
	before := cpuOf(r)
	beats.Go(func() {
		for next := begin; heartbeats && !done.Load() && ctx.Err() == nil; harness.Hold(ctx, time.Until(next)) {
			next = next.Add(time.Second / time.Duration(r.cfg.heartbeats))
			beats.Go(func() {
				_, err := r.heartbeat(ctx, 0)
				r.count(err)
			})
		}
	})
	work()
	done.Store(true)
	wall = time.Since(begin)
	beats.Wait()
	return cpuOf(r) - before, wall
}

// measureBackground begins a round.
func (r *registry) measureBackground(ctx context.Context) {
	for _, heartbeats := range []bool{false, true} {
		cpu, wall := r.timed(ctx, heartbeats, func() { harness.Hold(ctx, 2*r.cfg.duration) })
		r.result.background[heartbeats] = append(r.result.background[heartbeats], cpu.Seconds()/wall.Seconds())
	}
}

// measureRequest repeats one of registryRequests, and subtracts the background of this round.
func (r *registry) measureRequest(ctx context.Context, i int) error {
	request := registryRequests[i]
	var sent, size atomic.Int64
	cpu, wall := r.timed(ctx, request.heartbeats, func() {
		var clients sync.WaitGroup
		end := time.Now().Add(r.cfg.duration)
		for client := range request.clients {
			clients.Go(func() {
				for more := true; more; more = time.Now().Before(end) && ctx.Err() == nil {
					n, err := request.send(r, ctx, client)
					r.count(err)
					sent.Add(1)
					size.Add(int64(n))
				}
			})
		}
		clients.Wait()
	})
	background := r.result.background[request.heartbeats][len(r.result.cpu[i])] * micros(wall)
	r.result.cpu[i] = append(r.result.cpu[i], (micros(cpu)-background)/float64(sent.Load()))
	r.result.response[i] = int(size.Load() / sent.Load())
	return r.ready(ctx, func() error { return nil }) // fails if a node has ended
}

// finish kills a follower, waits until it serves the registry again, and completes the result.
func (r *registry) finish(ctx context.Context) error {
	r.stopWatching()
	if err := r.ready(ctx, func() error { return r.find(ctx) }); err != nil {
		return err
	}
	node := (slices.Index(r.addresses, r.leader) + 1) % members
	if err := r.list[node].Kill(); err != nil {
		return err
	}
	r.list = slices.Delete(r.list, node, node+1)
	r.logs = slices.Delete(r.logs, node, node+1)
	begin := time.Now()
	if err := r.start(node); err != nil {
		return err
	}
	err := r.ready(ctx, func() error {
		r.sampleMemory()
		if _, err := r.send(ctx, node, http.MethodGet, "/health/ready", ""); err != nil {
			return err
		}
		_, err := r.send(ctx, node, http.MethodGet, "/v1/health/service/web", "")
		return err
	})
	if err != nil {
		return err
	}
	r.result.restart = time.Since(begin)
	r.sampleMemory()
	term, err := r.currentTerm(ctx)
	r.result.elections = term - r.term
	r.result.wakeups = r.wakeups.Load()
	r.result.failed = r.failed.Load()
	return err
}
