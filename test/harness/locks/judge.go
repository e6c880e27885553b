package locks

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

// hold is one period of holding a lock, as its holder knows it.
type hold struct {
	key, session string
	token        uint64
	start, end   time.Duration
	ending       string
}

func (h hold) String() string {
	return fmt.Sprintf("session %s with token %d from %v to %v (%s)", h.session, h.token, h.start, h.end, h.ending)
}

// Judge collects the results of all contenders.
type Judge struct {
	stop    func() // ends the contenders
	mu      sync.Mutex
	started time.Time
	holds   []hold
	// tokens has the greatest token used with each guarded resource.
	tokens  map[string]uint64
	uses    int
	answers map[string]int
	faults  []string
}

func newJudge() *Judge {
	return &Judge{started: time.Now(), tokens: map[string]uint64{}, answers: map[string]int{}}
}

// now returns the time on the clock that all contenders share.
func (j *Judge) now() time.Duration { return time.Since(j.started) }

func (j *Judge) wrong(format string, args ...any) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.faults = append(j.faults, fmt.Sprintf("at %v: ", j.now())+fmt.Sprintf(format, args...))
}

// count counts an answer.
func (j *Judge) count(err error) {
	text := "ok"
	if err != nil {
		text = code(err)
		if text == "" {
			text = "connection"
		}
	}
	j.mu.Lock()
	j.answers[text]++
	j.mu.Unlock()
	if status(err) == 500 {
		j.wrong("%v", err)
	}
}

// use presents the holder's token to the guarded resource, which remembers the greatest one.
// While a holder relies on its lock, no greater token may have been presented.
func (j *Judge) use(h *hold, until time.Duration) {
	j.mu.Lock()
	seen := j.tokens[h.key]
	j.tokens[h.key] = max(seen, h.token)
	j.uses++
	late := j.now() >= until
	j.mu.Unlock()
	if seen > h.token && !late {
		j.wrong("%s: token %d came after token %d, though its holder counts on it until %v",
			h.key, h.token, seen, until)
	}
}

func (j *Judge) held(h *hold) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.holds = append(j.holds, *h)
}

// Holds returns how many times locks were held so far.
func (j *Judge) Holds() int {
	j.mu.Lock()
	defer j.mu.Unlock()
	return len(j.holds)
}

// Check stops the contenders after one hold for every three seconds so far. It fails the test if a
// lock was held by two at once. A benchmark also fails if it has to wait for these holds.
func (j *Judge) Check(t testing.TB) {
	t.Helper()
	least := int(j.now() / (3 * time.Second))
	testkit.AtLeast(t, "holds of locks", j.Holds(), least)
	testkit.Until(t, "enough holds of locks", func() bool { return j.Holds() >= least })
	j.stop()
	j.mu.Lock()
	defer j.mu.Unlock()
	endings := map[string]int{}
	for _, h := range j.holds {
		endings[h.ending]++
	}
	t.Logf("%d times held, %d uses; ended by %v; answers %v", len(j.holds), j.uses, endings, j.answers)
	faults := append(slices.Clone(j.faults), overlaps(j.holds)...)
	for i, fault := range faults {
		if i == 10 {
			t.Errorf("... and %d more", len(faults)-i)
			break
		}
		t.Error(fault)
	}
}

// overlaps returns the holds of the same lock that overlap, in the order of their tokens.
func overlaps(holds []hold) (faults []string) {
	sorted := slices.Clone(holds)
	slices.SortFunc(sorted, func(a, b hold) int {
		return cmp.Or(cmp.Compare(a.key, b.key), cmp.Compare(a.token, b.token), cmp.Compare(a.start, b.start))
	})
	for i := 1; i < len(sorted); i++ {
		a, b := sorted[i-1], sorted[i]
		if a.key == b.key && (a.token == b.token || a.end > b.start) {
			faults = append(faults, fmt.Sprintf("%s: held by %v and by %v", a.key, a, b))
		}
	}
	return faults
}

// Settled checks that a new session can acquire each lock through every node: the locks held at
// the end of the load are free again.
func Settled(t testing.TB, c *harness.Cluster, o Config) {
	t.Helper()
	for i := range o.Locks {
		key := fmt.Sprintf("locks/%d", i)
		var last uint64
		for _, n := range c.Nodes {
			last = grab(t, n, key, last)
		}
	}
}

// grab acquires a lock and releases it. The token must be greater than last.
func grab(t testing.TB, n *harness.Node, key string, last uint64) (token uint64) {
	t.Helper()
	ctx := testkit.Context(t)
	session, err := harness.AcrossElections(func(ctx context.Context) (string, error) {
		return n.CreateSession(ctx, time.Hour, 0)
	})
	if err != nil {
		t.Fatalf("%s: making a session: %v", n.Name, err)
	}
	begin := time.Now()
	testkit.Eventually(t, key+" to be free on "+n.Name, func() (err error) {
		token, err = n.Acquire(ctx, key, session, []byte("settled"))
		return err
	})
	testkit.AtMost(t, "time until "+key+" is free", time.Since(begin), 15*time.Second)
	if token <= last {
		t.Fatalf("%s: %s has token %d after %d", n.Name, key, token, last)
	}
	e, err := n.Read(ctx, key, "")
	if err != nil || e.LockIndex != token || e.Session != session {
		t.Fatalf("%s: %s: %+v, %v; want token %d of session %s", n.Name, key, e, err, token, session)
	}
	if err := n.Release(ctx, key, session); err != nil {
		t.Fatalf("%s: releasing %s: %v", n.Name, key, err)
	}
	if err := n.DestroySession(ctx, session); err != nil {
		t.Fatalf("%s: destroying a session: %v", n.Name, err)
	}
	return token
}
