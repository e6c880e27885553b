package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// Options configure a run.
type Options struct {
	Seed uint64
	// Duration is how long faults occur.
	Duration time.Duration
	// Nodes is the size of the cluster at the start; 0 = the seed chooses 3 or 5.
	Nodes int
	// Faults has the names of the faults that occur; nil = the seed chooses some. The name
	// "progress" selects a run that checks progress during the faults.
	Faults []string
	// Limits are those of all nodes. Only a bubble supports them. A run that checks progress
	// ignores them.
	Limits HistoryLimits
	// Timeline gets a line for each fault. Requests, if not nil, gets one for each request.
	Timeline, Requests func(line string)
}

// run is one simulation. Its main goroutine causes the faults; clients, watchers and the operator's
// requests have their own.
type run struct {
	Options
	t     testing.TB
	world World
	rand  *rand.Rand // of the main goroutine
	begin time.Time
	http  *http.Client
	// checksProgress is set if the faults leave a majority that must serve; see availability.go.
	checksProgress bool
	// slowSync is the time of a sync on a slow disk.
	slowSync time.Duration

	// ctx ends the goroutines in wg.
	ctx context.Context
	wg  sync.WaitGroup

	history      history
	watchers     []*watcher
	followers    []*follower
	keyFollowers []*follower
	crowds       []*crowd
	active       []*activeFault
	// newest is the highest index in a response, and leader the id in the last response with one.
	newest atomic.Uint64
	leader atomic.Value
	// noTTLs makes the clients stop setting deadlines.
	noTTLs atomic.Bool
	// serving has the healed members while the run waits for watchers or crowds, or else nil.
	serving atomic.Pointer[[]*member]

	mu      sync.Mutex // guards the next two fields, and member.requested
	members []*member
	backups []*read
}

// Run runs one simulation, and fails t if the cluster breaks a promise. It kills the nodes at the
// end, and returns a summary of the work that was checked.
func Run(t testing.TB, w World, o Options) string {
	t.Helper()
	transport := &http.Transport{DialContext: dialer(w), MaxIdleConnsPerHost: 16, DisableCompression: true}
	defer transport.CloseIdleConnections()
	ctx, cancel := context.WithCancel(t.Context())
	r := &run{
		Options: o, t: t, world: w, rand: rand.New(rand.NewPCG(o.Seed, 0)),
		begin: time.Now(), http: &http.Client{Transport: transport}, ctx: ctx, history: history{limits: o.Limits},
	}
	stop := sync.OnceFunc(func() {
		cancel()
		r.wg.Wait()
		for _, m := range r.members {
			m.Kill()
		}
	})
	defer stop()

	failure := r.phases()
	stop()
	// Wrong data comes first, because it often causes a lack of progress.
	problems := check(r.journal(), &r.history)
	for _, problem := range problems[:min(len(problems), 5)] {
		t.Errorf("seed %d: %v", o.Seed, problem)
	}
	if failure != nil {
		t.Errorf("seed %d: %v", o.Seed, failure)
	}
	return fmt.Sprintf("seed %d: %.0f s, %s", o.Seed, r.now().Seconds(), r.history.summary())
}

// phases returns an error if the cluster makes no progress when it should.
func (r *run) phases() error {
	if r.Nodes == 0 {
		r.Nodes = pick(r.rand, 3, 3, 5)
	}
	r.chooseMode()
	for range r.Nodes {
		r.addMember()
	}
	for _, m := range r.members {
		m.Start()
	}
	if err := r.createAuthors(); err != nil {
		return fmt.Errorf("before the first fault: %w", err)
	}
	if err := r.awaitService(r.members); err != nil {
		return fmt.Errorf("before the first fault: %w", err)
	}
	r.startClients()
	if !r.checksProgress {
		r.causeFaults()
	} else if err := r.checkProgress(); err != nil {
		return fmt.Errorf("while a majority could serve: %w", err)
	}
	if err := r.healMajority(); err != nil {
		return fmt.Errorf("after a majority was healed: %w", err)
	}
	if err := r.healAll(); err != nil {
		return fmt.Errorf("after all nodes were healed: %w", err)
	}
	return nil
}

func (r *run) journal() []Applied {
	journal, err := r.world.Journal()
	if err != nil {
		r.t.Fatalf("seed %d: reading the journal: %v", r.Seed, err)
	}
	return journal
}

// now is the time since the start of the run.
func (r *run) now() time.Duration { return time.Since(r.begin) }

func (r *run) logf(format string, args ...any) {
	r.Timeline(Line(r.now(), format, args...))
}

// Line formats a line of the timeline. at is the time since the start of the run.
func Line(at time.Duration, format string, args ...any) string {
	return fmt.Sprintf("%8.3f ", at.Seconds()) + fmt.Sprintf(format, args...)
}

// newRand returns a generator for another goroutine.
func (r *run) newRand() *rand.Rand { return rand.New(rand.NewPCG(r.rand.Uint64(), 0)) }

// anyMember returns a node for a request. It may be down or removed, as clients do not know that.
func (r *run) anyMember(rnd *rand.Rand) *member {
	r.mu.Lock()
	defer r.mu.Unlock()
	return pick(rnd, r.members...)
}

func pick[T any](rnd *rand.Rand, choices ...T) T { return choices[rnd.IntN(len(choices))] }

func shuffled[T any](rnd *rand.Rand, all []T) []T {
	all = slices.Clone(all)
	rnd.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	return all
}

// upTo returns a random duration above 0 and up to d.
func upTo(rnd *rand.Rand, d time.Duration) time.Duration {
	return 1 + time.Duration(rnd.Int64N(int64(d)))
}
