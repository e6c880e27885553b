package sim

import (
	"context"
	"fmt"
	"slices"
	"time"
)

// progressMode is the name in Options.Faults that selects a run with checkProgress.
const progressMode = "progress"

// chooseMode decides whether the run checks progress during its faults.
func (r *run) chooseMode() {
	isChosen := len(r.Faults) == 0 && r.world.Hardware() != nil && r.rand.IntN(3) == 0
	r.checksProgress = isChosen || slices.Contains(r.Faults, progressMode)
	r.Faults = slices.DeleteFunc(slices.Clone(r.Faults), func(name string) bool { return name == progressMode })
	r.slowSync = pick(r.rand, 300*time.Millisecond, 300*time.Millisecond, 600*time.Millisecond, time.Second)
	if r.checksProgress {
		// A tiny history has many files, and the installation of a snapshot waits for their syncs.
		r.Limits = HistoryLimits{}
		r.history.limits = r.Limits
	}
}

// progressCheck causes faults that leave a majority intact or only slow, and requires that its
// writers keep writing.
type progressCheck struct {
	*run
	slowdowns, failures []faultKind
	writers             []*writer
	// mayFail is the number of nodes that fail at the same time.
	mayFail int
	step    time.Duration // see stepsPerBound
	// bound is the longest time that a writer may be without an acknowledged write.
	bound time.Duration
	// lastLeader is the id of the leader, and deposed has those of its predecessors in this round.
	lastLeader string
	deposed    map[string]bool
}

// The bound for each node that may fail is baseBound plus stepsPerBound steps. A step is the time
// that the slowdowns add to the replication of one entry. test/DESIGN.md justifies the numbers.
const (
	baseBound     = 20 * time.Second
	stepsPerBound = 100
)

func (r *run) newProgressCheck() *progressCheck {
	p := &progressCheck{run: r, deposed: map[string]bool{}}
	sameName := func(a, b faultKind) bool { return a.name == b.name }
	for _, kind := range slices.CompactFunc(r.chooseFaults(), sameName) {
		switch kind.effect {
		case failsNode:
			p.failures = append(p.failures, kind)
		case slowsLinks:
			p.slowdowns = append(p.slowdowns, kind)
			p.step += 2 * longestDelay
		case slowsDisks:
			p.slowdowns = append(p.slowdowns, kind)
			p.step += r.slowSync
		}
	}
	p.mayFail = pick(r.rand, 1, r.Nodes/2, r.Nodes/2)
	p.bound = time.Duration(p.mayFail) * (baseBound + stepsPerBound*p.step)
	return p
}

// checkProgress takes the place of causeFaults.
func (r *run) checkProgress() error {
	p := r.newProgressCheck()
	r.logf("each writer must write every %v", p.bound)
	ctx, stop := context.WithCancel(r.ctx)
	defer stop()
	if err := r.await(r.allVote); err != nil {
		return err
	}
	for _, m := range r.members {
		// With the long timeout, the Go client must leave a bad node by itself.
		w := r.newWriter(m, pick(r.rand, 5*time.Second+5*p.step, p.bound))
		if err := r.await(func() error { return w.createSession(p.bound) }); err != nil {
			return err
		}
		w.start(ctx)
		p.writers = append(p.writers, w)
	}
	for end := r.now() + r.Duration; r.now() < end; {
		p.restartDeposed()
		if err := p.awaitRecovery(); err != nil {
			return err
		}
		if err := p.harmlessRound(); err != nil {
			return err
		}
		if err := p.round(); err != nil {
			return err
		}
	}
	return nil
}

func (r *run) allVote() error {
	rs := r.roles()
	if voters := rs.count(rs.votes); voters < len(r.members) {
		return fmt.Errorf("only %d of %d nodes are voters", voters, len(r.members))
	}
	return nil
}

// round may slow down some nodes, then lets a minority fail, and finally heals all nodes.
func (p *progressCheck) round() error {
	for _, kind := range p.slowdowns {
		if p.rand.IntN(3) > 0 {
			kind.cause(p.run, p.leaderOrAny())
		}
	}
	if len(p.failures) > 0 {
		for range p.mayFail {
			if err := p.observe(upTo(p.rand, 3*time.Second)); err != nil {
				return err
			}
			pick(p.rand, p.failures...).cause(p.run, p.leaderOrAny())
		}
	}
	if err := p.observe(pick(p.rand, time.Second, 3*time.Second, 10*time.Second, baseBound)); err != nil {
		return err
	}
	for _, text := range p.heal(func(*activeFault) bool { return true }) {
		p.logf("healed: %s", text)
	}
	return p.awaitRecovery()
}

// restartDeposed restarts the former leaders. A node doubles its limits each time it steps down, so
// without a restart no bound would hold for many rounds.
func (p *progressCheck) restartDeposed() {
	for _, m := range p.members {
		if p.deposed[m.ID()] {
			p.logf("restarting %s, which has lost its leadership", m.ID())
			m.Kill()
			m.Start()
		}
	}
	clear(p.deposed)
}

// noteLeader records a change of the leader.
func (p *progressCheck) noteLeader() {
	id, _ := p.leader.Load().(string)
	if id != p.lastLeader {
		p.deposed[p.lastLeader] = true
		p.lastLeader = id
	}
}

// awaitRecovery waits until every node has caught up, and so can be part of the next majority.
func (p *progressCheck) awaitRecovery() error {
	if err := p.awaitService(p.members); err != nil {
		return err
	}
	return p.observe(0)
}

// leaderOrAny returns the leader more often than target does.
func (p *progressCheck) leaderOrAny() *member {
	leader := p.member(p.lastLeader)
	if leader != nil && p.rand.IntN(2) == 0 {
		return leader
	}
	return p.anyMember(p.rand)
}

// observe checks the writers for the time d, and then until each has begun and completed a write
// and a renewal. So the end of a fault never hides an outage, and two outages never add up.
func (p *progressCheck) observe(d time.Duration) error {
	end := p.now() + d
	isWaiting := func(w *writer) bool { return !w.puts.hasSucceededSince(end) || !w.renewals.hasSucceededSince(end) }
	var longest time.Duration
	for done := false; !done; {
		time.Sleep(100 * time.Millisecond)
		p.noteLeader()
		done = !slices.ContainsFunc(p.writers, isWaiting)
		for _, w := range p.writers {
			for _, s := range []*series{&w.puts, &w.renewals} {
				pause, last := s.takeLongestPause(p.now())
				longest = max(longest, pause)
				switch {
				case last.failure.Code == "session_not_found":
					return fmt.Errorf("a renewed session has expired: %v", last)
				case pause > p.bound:
					return fmt.Errorf("the writer of %s has had no successful %s for %v; "+
						"its last finished call: %v\n%s",
						w.first.ID(), s.name, p.bound, last, p.describeNodes())
				}
			}
		}
	}
	p.logf("the longest pause of a writer was %.1f s", longest.Seconds())
	return nil
}
