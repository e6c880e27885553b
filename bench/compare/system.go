package compare

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/neogan74/konsul/bench/loadgen"
	"github.com/neogan74/konsul/internal/disk/filesys"
	"github.com/neogan74/konsul/internal/freeport"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

// Target is a client of a cluster. It keeps its connections from the warm-up to the measurement.
type Target interface {
	loadgen.Target
	// Swap sets a key in a transaction if it has this modify index, and returns the new index.
	Swap(ctx context.Context, key, index uint64, value []byte) (uint64, error)
	// WatchKey calls started once, and then reports the key's events until an error or ctx ends it.
	WatchKey(ctx context.Context, key uint64, started func(), received func(events int)) error
	// HoldLock acquires a lock, which the client renews until the call of abandon. That reports
	// whether the client has lost the lock, and does not wait for the cluster.
	HoldLock(ctx context.Context, key string, ttl time.Duration) (abandon func() (lost bool), err error)
	Close() error
}

// system is a running cluster.
type system interface {
	name() string
	version() string
	load() string
	// members returns the addresses. The first is the member that is turn places after the leader.
	members(turn int) []string
	// connect returns a new client of these members.
	connect(addresses []string, options clientOptions) (Target, error)
	// completed reads from the metrics what the members have done since their start.
	completed(ctx context.Context) (completed, error)
	// raftTerm returns the term of the member at an address. Each election raises it, even if it
	// elects no leader.
	raftTerm(ctx context.Context, address string) (uint64, error)
	// findLeader waits until all members have a leader, and returns the leader's position in pids.
	findLeader(ctx context.Context) (int, error)
	process(position int) *harness.Process
	// startAgain starts a member that has ended.
	startAgain(position int) error
	// read returns a member's own copy of a value.
	read(ctx context.Context, address, key string) ([]byte, error)
	// download writes a backup to w.
	download(ctx context.Context, w io.Writer) error
	// admit prepares for a new member on this host, and returns the call that removes it again.
	admit(ctx context.Context, host string) (remove func() error, err error)
	// delayed needs config.roundTrip and config.syncDelay.
	delayed() ([]delayCount, error)
	diskUse() int64
	pids() []int
	running() error
	ready(ctx context.Context, check func() error) error
	stop()
}

// members is the size of a cluster, unless the flag -members sets another.
const members = 3

// The descriptions of the load in the report.
const (
	sharedClient   = "all callers share one official Go client"
	singleRequests = "single HTTP requests"
)

// keyPrefix precedes all keys of the load.
const keyPrefix = "bench/"

// shortestKey is the length of keyPrefix and the ten digits of a key.
const shortestKey = len(keyPrefix) + 10

// secureSuffix ends the name of a system with TLS and authentication.
const secureSuffix = "-secure"

// sendsSingle reports whether the named system gets each operation as one HTTP request.
func sendsSingle(name string) bool {
	kind := strings.TrimSuffix(name, secureSuffix)
	return kind == etcdGateway || konsuls[kind].single
}

// numberOf returns the number of a kind of system, for hostsOf.
func numberOf(kind string) int {
	switch kind {
	case "etcd":
		return 2
	case etcdGateway:
		return 30
	}
	return konsuls[kind].number
}

// hostsOf returns the addresses of the members of a system.
func hostsOf(network, number, members int, secure bool) (hosts []string) {
	if secure {
		number += 2
	}
	for i := range members {
		hosts = append(hosts, fmt.Sprintf("127.%d.%d.%d", 9+network, number, i+1))
	}
	return hosts
}

// checkFree keeps the load away from a server that already listens, such as on all addresses.
func checkFree(hosts []string, port string) error {
	for _, host := range hosts {
		if err := freeport.Check(net.JoinHostPort(host, port)); err != nil {
			return err
		}
	}
	return nil
}

// processes are the members of one system.
type processes struct {
	list    []*harness.Process
	starts  []func() (*harness.Process, error)
	logs    []string
	proxies []*delayProxy
}

func (p *processes) process(position int) *harness.Process { return p.list[position] }

func (p *processes) pids() (pids []int) {
	for _, m := range p.list {
		pids = append(pids, m.PID())
	}
	return pids
}

// diskUse returns the bytes that are allocated to the files of the largest member.
func (p *processes) diskUse() (largest int64) {
	for _, log := range p.logs {
		largest = max(largest, filesys.Usage(filepath.Dir(log)))
	}
	return largest
}

// delayCount is what has passed the delays of one member since its start.
type delayCount struct {
	syncs int
	bytes int64
}

func (p *processes) delayed() (counts []delayCount, err error) {
	for i, proxy := range p.proxies {
		syncs, err := delayedSyncs(filepath.Dir(p.logs[i]))
		if err != nil {
			return nil, fmt.Errorf("counting the syncs of member %d: %w", i+1, err)
		}
		counts = append(counts, delayCount{syncs: syncs, bytes: proxy.passed.Load()})
	}
	return counts, nil
}

func (p *processes) stop() {
	for _, m := range p.list {
		_ = m.Kill() // nothing of the run is kept
	}
	for _, proxy := range p.proxies {
		proxy.stop()
	}
}

// peerAddresses returns the addresses at which the members reach each other, if they listen on this
// port. Unless roundTrip is 0, it starts a proxy for each member on the next port.
func (p *processes) peerAddresses(hosts []string, port int, roundTrip time.Duration) (peers []string, err error) {
	for _, host := range hosts {
		address := net.JoinHostPort(host, strconv.Itoa(port))
		if roundTrip > 0 {
			listener, err := net.Listen("tcp", net.JoinHostPort(host, strconv.Itoa(port+1)))
			if err != nil {
				return nil, fmt.Errorf("starting the proxy for %s: %w", address, err)
			}
			p.proxies = append(p.proxies, startDelayProxy(listener, address, roundTrip/2))
			address = listener.Addr().String()
		}
		peers = append(peers, address)
	}
	return peers, nil
}

// firstGroup is the group ID of the first member, if config.ownGroups is set.
const firstGroup = 61000

// command returns the command line that runs argv as the member at this position.
func (c *config) command(position int, argv ...string) []string {
	if c.syncDelay > 0 {
		argv = withSlowSyncs(c.syncDelay, argv...)
	}
	if !c.ownGroups {
		return argv
	}
	group := strconv.Itoa(firstGroup + position)
	return append([]string{"setpriv", "--regid", group, "--keep-groups", "--pdeathsig", "keep"}, argv...)
}

// environment adds the basic variables to env. A program inherits no settings of the user.
func environment(home string, env []string) []string {
	return append([]string{"PATH=" + os.Getenv("PATH"), "HOME=" + home}, env...)
}

// runTool runs a program in dir, which it creates, and waits for its end.
func runTool(ctx context.Context, dir string, env []string, argv ...string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.Dir = dir
	cmd.Env = append(environment(dir, env), "TMPDIR="+dir)
	begin := time.Now()
	if text, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("running %s: %w\n%s", strings.Join(argv, " "), err, text)
	}
	fmt.Fprintf(os.Stderr, "%s took %.2f s\n", filepath.Base(argv[0]), time.Since(begin).Seconds())
	return nil
}

// add starts one member with its output in dir/log.
func (p *processes) add(dir string, env []string, argv ...string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	log := filepath.Join(dir, "log")
	env = environment(dir, env)
	start := func() (*harness.Process, error) { return harness.StartProcess(argv, env, dir, log) }
	m, err := start()
	if err != nil {
		return err
	}
	p.list = append(p.list, m)
	p.starts = append(p.starts, start)
	p.logs = append(p.logs, log)
	return nil
}

func (p *processes) startAgain(position int) error {
	m, err := p.starts[position]()
	if err != nil {
		return err
	}
	p.list[position] = m
	return nil
}

// running returns an error if a member has ended. The official clients would hide that.
func (p *processes) running() error {
	for i, m := range p.list {
		if !m.Running() {
			return fmt.Errorf("member %d has ended; its log is %s", i+1, p.logs[i])
		}
	}
	return nil
}

// ready polls until check succeeds or a member has ended. An etcd with a gigabyte of data takes
// minutes to start on two processors.
func (p *processes) ready(ctx context.Context, check func() error) error {
	return testkit.Poll(5*time.Minute, func() error {
		if err := cmp.Or(p.running(), ctx.Err()); err != nil {
			return testkit.Permanent(err)
		}
		return check()
	})
}

// withCluster calls use with a new cluster of the named system, and then removes the cluster.
func withCluster(ctx context.Context, cfg config, name string, use func(system) error) error {
	defer os.RemoveAll(filepath.Join(cfg.dir, name))
	cfg.systems = []string{name}
	all, err := startAll(ctx, &cfg)
	if err != nil {
		return err
	}
	defer stopAll(all)
	return use(all[0])
}

// startAll starts the systems to compare. It skips etcd if its server or client is missing.
func startAll(ctx context.Context, cfg *config) (all []system, err error) {
	dir, err := filepath.Abs(cfg.dir)
	if err != nil {
		return nil, err
	}
	for _, name := range cfg.systems {
		var s system
		kind, secure := strings.CutSuffix(name, secureSuffix)
		switch kind {
		case "konsul", "konsul-http", "konsul-v1", "konsul-before", "konsul-before-http", "konsul-before-v1":
			s, err = startKonsul(ctx, cfg, filepath.Join(dir, name), kind, secure, cfg.konsulSettings...)
		case "etcd", etcdGateway:
			if cfg.etcdClient == nil && kind != etcdGateway {
				fmt.Fprintf(os.Stderr, "skipping %s: this command has no etcd client; use `make bench`\n", name)
				continue
			}
			if _, missing := exec.LookPath("etcd"); missing != nil {
				fmt.Fprintf(os.Stderr, "skipping %s: etcd is not on the PATH; use `make bench`\n", name)
				continue
			}
			s, err = startEtcd(ctx, cfg, filepath.Join(dir, name), name)
		default:
			err = fmt.Errorf("unknown system %q: -h lists the systems", name)
		}
		if err != nil {
			return all, err
		}
		all = append(all, s)
	}
	if len(all) == 0 {
		return nil, errors.New("nothing to measure")
	}
	return all, nil
}
