package compare

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"time"
)

const (
	latencyKeys      = 1000
	latencySyncDelay = 2 * time.Millisecond
)

// latencyRun has the options and results of `bench latency`.
type latencyRun struct {
	config
	rates      []int // puts a second
	roundTrips []time.Duration
	// pool has the bytes of all values.
	pool []byte

	versions map[string]string
	// delays has the measured delays for each round trip, once for each repetition.
	delays map[time.Duration][]delays
	// results has the repetitions of each case.
	results map[latencyCase][]latencyResult
}

// latencyCase is one system under one load.
type latencyCase struct {
	system    string
	roundTrip time.Duration
	rate      int
}

func newLatencyRun(cfg config) *latencyRun {
	cfg.keys = latencyKeys
	cfg.syncDelay = latencySyncDelay
	return &latencyRun{
		config:   cfg,
		versions: map[string]string{},
		delays:   map[time.Duration][]delays{},
		results:  map[latencyCase][]latencyResult{},
	}
}

// fillPool creates the values, once their size is known.
func (r *latencyRun) fillPool() {
	r.pool = randomValue(rand.NewChaCha8([32]byte{}), r.valueSize+valueOffsets)
}

func parseLatency(args []string) (*latencyRun, error) {
	r := newLatencyRun(config{})
	f := flag.NewFlagSet("bench latency", flag.ContinueOnError)
	f.StringVar(&r.binary, "konsul", "bin/konsul", "the Konsul binary")
	f.StringVar(&r.before, "before", "bin/konsul-before", "the binary of the system konsul-before")
	f.StringVar(&r.dir, "dir", ".", "where to create the temporary directory for all data; it selects the disk")
	f.StringVar(&r.plotFile, "plot", "bin/latency.svg", "draw the results into this SVG file")
	f.DurationVar(&r.duration, "duration", 9*time.Second, "duration of one measurement")
	f.DurationVar(&r.warmup, "warmup", time.Second, "duration of the load before each measurement")
	f.IntVar(&r.repetitions, "repetitions", 3, "measurements of each kind; the medians are printed")
	f.IntVar(&r.members, "members", members, "nodes of each cluster, 3 or 5")
	f.IntVar(&r.valueSize, "value-size", defaultValueSize, "size of a value in bytes")
	systems := f.String("systems", "konsul,etcd", "systems to compare with the last one; also konsul-before")
	rates := f.String("rates", "10,200,1000", fmt.Sprintf("puts a second, each beside %d gets", getRate))
	roundTrips := f.String("round-trips", "2ms,40ms", "round trips between the members")
	if err := f.Parse(args); err != nil {
		return nil, err
	}
	if r.repetitions < 1 || r.duration <= 0 || r.valueSize < 1 || r.warmup < 0 {
		return nil, errors.New("repetitions, duration and value-size must be above 0, and warmup at least 0")
	}
	if r.members != 3 && r.members != 5 {
		return nil, errors.New("members must be 3 or 5")
	}
	for text := range strings.SplitSeq(*roundTrips, ",") {
		roundTrip, err := time.ParseDuration(text)
		if err != nil || roundTrip <= 0 {
			return nil, fmt.Errorf("round-trips: %q is not a duration above 0, such as 2ms", text)
		}
		r.roundTrips = append(r.roundTrips, roundTrip)
	}
	var err error
	r.rates, err = numbers(*rates)
	if err != nil {
		return nil, fmt.Errorf("rates: %w", err)
	}
	r.systems, err = parseSystems(*systems, "konsul", "konsul-before", "etcd")
	return r, err
}

// runLatency measures single requests to members that are distant from each other.
func runLatency(ctx context.Context, args []string, etcd EtcdClient) error {
	r, err := parseLatency(args)
	if err != nil {
		return err
	}
	if _, err := exec.LookPath("strace"); err != nil {
		return errors.New("this benchmark delays syncs with strace: install it, on Linux")
	}
	r.etcdClient = etcd
	r.fillPool()
	if err := r.isolate(); err != nil {
		return err
	}
	defer os.RemoveAll(r.dir)
	err = r.measureAll(ctx)
	r.report(os.Stdout)
	if err != nil || r.plotFile == "" {
		return err
	}
	return os.WriteFile(r.plotFile, r.plot(), 0o600)
}

// measureAll continues after a cluster has failed, and returns all errors.
func (r *latencyRun) measureAll(ctx context.Context) (failures error) {
	for rep := range r.repetitions {
		for _, roundTrip := range r.roundTrips {
			cfg := r.config
			cfg.roundTrip = roundTrip
			measured, err := measureDelays(ctx, &cfg)
			if err != nil {
				return errors.Join(failures, err)
			}
			r.delays[roundTrip] = append(r.delays[roundTrip], measured)
			measure := func(s system) error { return r.measureRates(ctx, s, roundTrip, rep) }
			for i := range r.systems {
				name := r.systems[(i+rep)%len(r.systems)]
				err := withCluster(ctx, cfg, name, measure)
				if ctx.Err() != nil {
					return errors.Join(failures, context.Cause(ctx))
				}
				if err != nil {
					failures = errors.Join(failures, fmt.Errorf("%s, round trip %s: %w", name, roundTrip, err))
				}
			}
		}
	}
	return failures
}

// measureRates adds one repetition of each rate to the results. It stops at the first failure,
// because the clients may no longer be at the members that their rows name.
func (r *latencyRun) measureRates(ctx context.Context, s system, roundTrip time.Duration, rep int) error {
	r.versions[s.name()] = s.version()
	if err := r.dataset().write(ctx, []system{s}); err != nil {
		return err
	}
	load := make(openLoad, r.members)
	defer load.close()
	if err := load.connect(ctx, s); err != nil {
		return err
	}
	for _, rate := range r.rates {
		calls := r.schedule(uint64(rep), rate, r.warmup+r.duration, r.pool)
		result, err := r.measure(ctx, s, load, calls)
		if err == nil {
			err = result.checkMinimum(delays{roundTrip, r.syncDelay}, r.members)
		}
		if err != nil {
			return fmt.Errorf("%d puts a second: %w", rate, err)
		}
		key := latencyCase{s.name(), roundTrip, rate}
		r.results[key] = append(r.results[key], result)
		fmt.Fprintf(os.Stderr, "%-13s %4s %4d puts/s #%d %s\n", s.name(), roundTrip, rate, rep+1, result)
	}
	return nil
}

// measure sends the calls. It fails after a failed call or an election, and if a member has evaded
// a delay. The costs include the warm-up.
func (r *latencyRun) measure(ctx context.Context, s system, load openLoad, calls []openCall) (latencyResult, error) {
	alarm, err := newAlarm()
	if err != nil {
		return latencyResult{}, err
	}
	defer alarm.close()
	leader := s.members(0)[0]
	before, err := s.delayed()
	if err != nil {
		return latencyResult{}, err
	}
	runtime.GC() // the garbage of the preparation must not delay the proxies
	cpu := cpuOf(s)
	begin := time.Now()
	elections, err := countElections(ctx, s, func() error { return load.send(ctx, calls, alarm.sleepUntil) })
	cpuShare := float64(cpuOf(s)-cpu) / float64(time.Since(begin))
	if err != nil {
		return latencyResult{}, err
	}
	if _, err := s.findLeader(ctx); err != nil {
		return latencyResult{}, err
	}
	if elections > 0 || s.members(0)[0] != leader {
		return latencyResult{}, errors.New("the cluster has held an election: use an idle machine")
	}
	after, err := s.delayed()
	if err != nil {
		return latencyResult{}, err
	}
	result, err := summarize(calls, r.warmup)
	if err != nil {
		return latencyResult{}, err
	}
	syncs, err := checkDelayed(before, after)
	if err != nil {
		return latencyResult{}, err
	}
	result.syncsPerPut = float64(syncs) / float64(r.members) / float64(countPuts(calls))
	result.cpu = cpuShare
	return result, nil
}

// checkDelayed returns an error unless syncs and bytes of each member were delayed between two
// counts. It returns the syncs of all members.
func checkDelayed(before, after []delayCount) (syncs int, err error) {
	for i := range after {
		if after[i].syncs == before[i].syncs {
			return 0, fmt.Errorf("strace has delayed no sync of member %d: it must use one of %s", i+1, syncCalls)
		}
		if after[i].bytes == before[i].bytes {
			return 0, fmt.Errorf("no bytes have passed the proxy of member %d: it must advertise the proxy", i+1)
		}
		syncs += after[i].syncs - before[i].syncs
	}
	return syncs, nil
}

// delays are the times of a round trip between members and of a sync.
type delays struct{ roundTrip, sync time.Duration }

// measureDelays times a round trip and a sync of one value, behind the delays of the members.
func measureDelays(ctx context.Context, cfg *config) (d delays, err error) {
	d.roundTrip, err = timeRoundTrip(cfg.roundTrip, cfg.valueSize)
	if err != nil {
		return d, fmt.Errorf("timing a round trip: %w", err)
	}
	d.sync, err = timeSlowSync(ctx, cfg.dir, cfg.syncDelay, cfg.valueSize)
	return d, err
}

// timeRoundTrip returns the median time in which size bytes pass a proxy and return.
func timeRoundTrip(roundTrip time.Duration, size int) (time.Duration, error) {
	echo, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return 0, err
	}
	defer echo.Close()
	go func() {
		conn, err := echo.Accept()
		if err != nil {
			return
		}
		defer conn.Close()
		_, _ = io.Copy(conn, conn) // the caller detects a broken connection
	}()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return 0, err
	}
	proxy := startDelayProxy(listener, echo.Addr().String(), roundTrip/2)
	defer proxy.stop()
	conn, err := net.Dial("tcp", listener.Addr().String())
	if err != nil {
		return 0, err
	}
	defer conn.Close()
	message := make([]byte, size)
	return medianTime(func() error {
		if _, err := conn.Write(message); err != nil {
			return err
		}
		_, err := io.ReadFull(conn, message)
		return err
	})
}
