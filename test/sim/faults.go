package sim

import (
	"fmt"
	"slices"
	"time"
)

// faultKind is an event that disturbs the cluster: a failure, or a request of an operator.
type faultKind struct {
	name string
	// cause starts the fault at a node. It does nothing if the fault is not possible now.
	cause func(*run, *member)
	// network is set for the faults that need World.Network.
	network bool
}

var faultKinds = []faultKind{
	{name: "crash", cause: (*run).crash},
	{name: "crash-all", cause: (*run).crashAll},
	{name: "stop", cause: (*run).stop},
	{name: "pause", cause: (*run).pause},
	{name: "isolate", cause: (*run).isolate, network: true},
	{name: "one-way", cause: (*run).cutOneWay, network: true},
	{name: "slow-link", cause: (*run).slowLinks, network: true},
	{name: "transfer", cause: (*run).transfer},
	{name: "join", cause: (*run).join},
	{name: "leave", cause: (*run).leave},
	{name: "vote", cause: (*run).changeVote},
	{name: "snapshot", cause: (*run).snapshot},
	{name: "drop-history", cause: (*run).dropHistory},
	{name: "drop-prefix", cause: (*run).dropPrefix},
	{name: "damage-history", cause: (*run).damageHistory},
	{name: "restore", cause: (*run).backupOrRestore},
	{name: "bucket", cause: (*run).disturbBucket},
}

// activeFault is a fault that lasts until it is healed.
type activeFault struct {
	text string
	// nodes has the node whose process the fault affects, or both ends of a link.
	nodes []*member
	until time.Duration
	heal  func()
}

// chooseFaults returns the faults of this run, the frequent ones several times. A run with few
// kinds repeats them, and so reaches states that a run with all kinds would hardly ever reach
// (Groce et al., "Swarm Testing", 2012).
func (r *run) chooseFaults() []faultKind {
	for _, name := range r.Faults {
		if !slices.ContainsFunc(faultKinds, func(kind faultKind) bool { return kind.name == name }) {
			r.t.Fatalf("there is no fault %q: faultKinds in test/sim/faults.go has the names", name)
		}
	}
	var chosen []faultKind
	var names []string
	count := pick(r.rand, 2, 3, 4, 6, len(faultKinds))
	for _, kind := range shuffled(r.rand, faultKinds) {
		wanted := slices.Contains(r.Faults, kind.name) || (r.Faults == nil && len(names) < count)
		if !wanted || (kind.network && r.world.Network() == nil) {
			continue
		}
		names = append(names, kind.name)
		chosen = append(chosen, slices.Repeat([]faultKind{kind}, pick(r.rand, 1, 2, 3))...)
	}
	r.logf("faults of this run: %v", names)
	return chosen
}

// causeFaults starts and heals faults until the run's duration is over.
func (r *run) causeFaults() {
	r.world.RandomSleeps(true)
	defer r.world.RandomSleeps(false)
	kinds := r.chooseFaults()
	longestGap := pick(r.rand, 2*time.Second, 4*time.Second, 10*time.Second)
	end := r.now() + r.Duration
	// A node that stalls in a step is the target of the next few faults, which come quickly.
	var stalled *member
	var burst int
	for next := r.now(); r.now() < end; {
		select {
		case <-time.After(r.nextEvent(next) - r.now()):
		case n := <-r.world.Stalls():
			stalled, burst = r.member(n.ID()), r.rand.IntN(8)
			next = min(next, r.now()+upTo(r.rand, time.Second))
		}
		for _, text := range r.heal(func(f *activeFault) bool { return f.until <= r.now() }) {
			r.logf("healed: %s", text)
		}
		if r.now() < next {
			continue
		}
		target, gap := r.target(), longestGap
		if burst > 0 {
			burst--
			target, gap = pick(r.rand, target, stalled), min(gap, 2*time.Second)
		}
		pick(r.rand, kinds...).cause(r, target)
		next = r.now() + upTo(r.rand, pick(r.rand, gap, gap, 50*time.Millisecond))
	}
}

// nextEvent returns the time of the next fault, or of an earlier end of an active one.
func (r *run) nextEvent(nextFault time.Duration) time.Duration {
	next := nextFault
	for _, f := range r.active {
		next = min(next, f.until)
	}
	return next
}

// target returns a node for the next fault, with a preference for the leader.
func (r *run) target() *member {
	id, _ := r.leader.Load().(string)
	if leader := r.member(id); leader != nil && r.rand.IntN(4) == 0 {
		return leader
	}
	return r.anyMember(r.rand)
}

// faultTime returns the time at which a fault that begins now ends. Some faults are shorter than an
// election timeout, and some last until the log that the node needs has been truncated.
func (r *run) faultTime() time.Duration {
	return r.now() + upTo(r.rand, pick(r.rand, r.Duration/100, r.Duration/20, r.Duration/10, r.Duration/3))
}

// heal ends the active faults that match, and returns their texts.
func (r *run) heal(match func(*activeFault) bool) (texts []string) {
	r.active = slices.DeleteFunc(r.active, func(f *activeFault) bool {
		if !match(f) {
			return false
		}
		texts = append(texts, f.text)
		f.heal()
		return true
	})
	return slices.Compact(texts)
}

// disturbProcess starts a fault of a node's process, unless it has one already.
func (r *run) disturbProcess(m *member, state string, cause, heal func()) {
	if m.disturbed {
		return
	}
	text := m.ID() + " " + state
	r.logf("%s", text)
	cause()
	m.disturbed = true
	r.active = append(r.active, &activeFault{text, []*member{m}, r.faultTime(), func() {
		m.disturbed = false
		heal()
	}})
}

func (r *run) crash(m *member) { r.disturbProcess(m, "is killed", m.Kill, m.Start) }

func (r *run) crashAll(*member) {
	if r.rand.IntN(3) > 0 { // or the cluster would hardly ever serve
		return
	}
	for _, m := range r.members {
		r.crash(m)
	}
}

// stop begins a clean stop. If that has not ended when the fault does, the node is killed.
func (r *run) stop(m *member) {
	r.disturbProcess(m, "is stopped", m.Terminate, func() {
		m.Kill()
		m.Start()
	})
}

func (r *run) pause(m *member) { r.disturbProcess(m, "is paused", m.Pause, m.Resume) }

// link is one direction of the network between two nodes.
type link struct{ from, to *member }

func linksTo(m *member, from []*member) (links []link) {
	for _, other := range from {
		links = append(links, link{other, m})
	}
	return links
}

func linksFrom(m *member, to []*member) (links []link) {
	for _, other := range to {
		links = append(links, link{m, other})
	}
	return links
}

// disturbLinks starts a fault of several links. Each can be healed by itself.
func (r *run) disturbLinks(text string, links []link, cause func(from, to Node) (heal func())) {
	r.logf("%s", text)
	until := r.faultTime()
	for _, l := range links {
		r.active = append(r.active, &activeFault{text, []*member{l.from, l.to}, until, cause(l.from.Node, l.to.Node)})
	}
}

// isolate cuts a node off from all others. Clients still reach it.
func (r *run) isolate(m *member) {
	others := r.others(m)
	r.disturbLinks(m.ID()+" is isolated", append(linksTo(m, others), linksFrom(m, others)...), r.world.Network().Cut)
}

// cutOneWay cuts the packets to a node or those from it, on some of its links.
func (r *run) cutOneWay(m *member) {
	others := r.others(m)
	others = others[r.rand.IntN(len(others)):]
	if r.rand.IntN(2) == 0 {
		r.disturbLinks(m.ID()+" receives nothing from "+ids(others), linksTo(m, others), r.world.Network().Cut)
	} else {
		r.disturbLinks(m.ID()+" sends nothing to "+ids(others), linksFrom(m, others), r.world.Network().Cut)
	}
}

func (r *run) slowLinks(m *member) {
	latency := upTo(r.rand, pick(r.rand, 100*time.Millisecond, time.Second)).Round(time.Millisecond)
	rate := pick(r.rand, 20_000, 200_000, 10_000_000)
	text := fmt.Sprintf("%s receives %d bytes/s, after %v", m.ID(), rate, latency)
	r.disturbLinks(text, linksTo(m, r.others(m)), func(from, to Node) func() {
		return r.world.Network().Slow(from, to, latency, rate)
	})
}
