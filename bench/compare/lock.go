package compare

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/neogan74/konsul/internal/clock/sleep"
)

// LockTTL is the TTL of the sessions of all contenders.
const LockTTL = 15 * time.Second

// Contender is a client that competes for a lock. The targets of an EtcdClient implement it.
type Contender interface {
	// WithLock waits for the lock, calls work, and releases the lock. With keepSession all calls
	// use one session. Otherwise each call creates a session and ends it.
	WithLock(ctx context.Context, key string, keepSession bool, work func()) error
	Close() error
}

// lockSystem is a system whose locks can be measured.
type lockSystem interface {
	system
	contender(ctx context.Context, id int) (Contender, error)
	// logIndex returns the index of the newest entry of the Raft log.
	logIndex(ctx context.Context) (uint64, error)
}

// lockRun has the options of `bench lock`.
type lockRun struct {
	config
	contenders int
	hold       time.Duration
}

// handOvers is one measurement. CPU time and entries are for one hand-over.
type handOvers struct {
	perSecond, cpu, entries float64
	// fewest and most are the numbers of hand-overs to one contender.
	fewest, most int64
}

// runLock measures the hand-over of one lock among many contenders.
func runLock(ctx context.Context, args []string, etcd EtcdClient) (err error) {
	r := lockRun{config: config{etcdClient: etcd}}
	f := flag.NewFlagSet("bench lock", flag.ContinueOnError)
	f.StringVar(&r.binary, "konsul", "bin/konsul", "the Konsul binary")
	systems := f.String("systems", "konsul,etcd",
		"systems to compare; also konsul-v1 (the algorithm of Consul's client)")
	f.IntVar(&r.contenders, "contenders", 100, "clients that compete for the lock")
	f.DurationVar(&r.hold, "hold", 0, "how long a contender holds the lock")
	f.DurationVar(&r.duration, "duration", 5*time.Second, "duration of one measurement")
	f.DurationVar(&r.warmup, "warmup", time.Second, "duration of the load before each measurement")
	f.IntVar(&r.repetitions, "repetitions", 3, "measurements of each kind; the medians are printed")
	if err := f.Parse(args); err != nil {
		return err
	}
	if r.contenders < 1 || r.repetitions < 1 || strings.Contains(*systems, secureSuffix) {
		return errors.New("contenders and repetitions must be above 0, and the systems must be without TLS")
	}
	r.systems = strings.Split(*systems, ",")
	r.dir, err = os.MkdirTemp(".", ".bench-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(r.dir)
	all, err := startAll(ctx, &r.config)
	for _, s := range all {
		defer s.stop()
		fmt.Printf("%s: %s, %d members\n", s.name(), s.version(), members)
	}
	if err != nil {
		return err
	}
	fmt.Printf("\n%d contenders hold the lock for %v; medians of %d x %v.\n\n",
		r.contenders, r.hold, r.repetitions, r.duration)
	fmt.Println("| session | system | hand-overs/s | log entries | servers' CPU, us | CPU to etcd's " +
		"| hand-overs to one contender |")
	fmt.Println("|---|---|--:|--:|--:|--:|--:|")
	if err := r.compare(ctx, all, "one for each lock", false); err != nil {
		return err
	}
	return r.compare(ctx, all, "kept", true)
}

// compare measures the systems alternately, and prints a row for each.
func (r *lockRun) compare(ctx context.Context, all []system, title string, keepSession bool) error {
	results := map[string][]handOvers{}
	for rep := range r.repetitions {
		for i := range all {
			s := all[(i+rep)%len(all)].(lockSystem)
			m, err := r.measure(ctx, s, fmt.Sprintf("%slock-%v-%d", keyPrefix, keepSession, rep), keepSession)
			if err != nil {
				return fmt.Errorf("%s: %w", s.name(), err)
			}
			results[s.name()] = append(results[s.name()], m)
		}
	}
	for _, s := range all {
		var rates, entries, cpu, ratios []float64
		fewest := results[s.name()][0].fewest
		most := int64(0)
		for rep, m := range results[s.name()] {
			rates = append(rates, m.perSecond)
			entries = append(entries, m.entries)
			cpu = append(cpu, m.cpu)
			fewest = min(fewest, m.fewest)
			most = max(most, m.most)
			if base := results["etcd"]; base != nil {
				ratios = append(ratios, m.cpu/base[rep].cpu)
			}
		}
		ratio := ""
		if ratios != nil {
			ratio = fmt.Sprintf("%.2f", middle(ratios))
		}
		fmt.Printf("| %s | %s | %.0f | %.1f | %.0f | %s | %d to %d |\n",
			title, s.name(), middle(rates), middle(entries), middle(cpu), ratio, fewest, most)
	}
	return nil
}

// contest is the state that the contenders of one measurement share.
type contest struct {
	turns   []atomic.Int64 // by contender
	holders atomic.Int32
	over    atomic.Bool
}

// measure counts from the end of the warm-up until the contenders are told to stop. So all of them
// compete all the time.
func (r *lockRun) measure(ctx context.Context, s lockSystem, key string, keepSession bool) (handOvers, error) {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	c := &contest{turns: make([]atomic.Int64, r.contenders)}
	var wg sync.WaitGroup
	for id := range r.contenders {
		contender, err := s.contender(ctx, id)
		if err != nil {
			fail(err)
			break
		}
		wg.Go(func() {
			defer contender.Close()
			work := func() {
				if c.holders.Add(1) > 1 {
					fail(errors.New("two contenders hold the lock"))
				}
				c.turns[id].Add(1)
				time.Sleep(r.hold)
				c.holders.Add(-1)
			}
			for !c.over.Load() && ctx.Err() == nil {
				if err := contender.WithLock(ctx, key, keepSession, work); err != nil {
					fail(err)
				}
			}
		})
	}
	m, err := r.observe(ctx, s, c)
	c.over.Store(true)
	wg.Wait()
	return m, errors.Join(context.Cause(ctx), err)
}

func (r *lockRun) observe(ctx context.Context, s lockSystem, c *contest) (m handOvers, err error) {
	_ = sleep.For(ctx, r.warmup) // logIndex fails if ctx has ended
	first, err := s.logIndex(ctx)
	if err != nil {
		return m, err
	}
	for i := range c.turns {
		c.turns[i].Store(0)
	}
	cpu := cpuOf(s)
	begin := time.Now()
	_ = sleep.For(ctx, r.duration)
	last, err := s.logIndex(ctx)
	cpu = cpuOf(s) - cpu
	turns := make([]int64, len(c.turns))
	sum := 0.0
	for i := range turns {
		turns[i] = c.turns[i].Load()
		sum += float64(turns[i])
	}
	return handOvers{
		perSecond: sum / time.Since(begin).Seconds(),
		cpu:       micros(cpu) / sum,
		entries:   float64(last-first) / sum,
		fewest:    slices.Min(turns),
		most:      slices.Max(turns),
	}, err
}

// contender returns a client of one member, as Konsul's contenders are.
func (e *etcd) contender(_ context.Context, id int) (Contender, error) {
	t, err := e.connect([]string{e.addresses[id%len(e.addresses)]}, clientOptions{})
	if err != nil {
		return nil, err
	}
	return t.(Contender), nil
}

func (e *etcd) logIndex(ctx context.Context) (uint64, error) {
	var status struct {
		Index uint64 `json:"raftIndex,string"`
	}
	err := e.call(ctx, e.leader, "maintenance/status", struct{}{}, &status)
	return status.Index, err
}
