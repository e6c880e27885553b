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
	// network and hardware are set for the faults that need World.Network or World.Hardware.
	network, hardware bool
	// effect is set for the faults during which a run can check progress.
	effect effect
}

// effect is the worst that a fault does to the cluster.
type effect int

const (
	// failsNode makes one node unusable. The others and the links between them stay intact.
	failsNode effect = iota + 1
	// slowsDisks and slowsLinks make any number of nodes slow.
	slowsDisks
	slowsLinks
)

var faultKinds = []faultKind{
	{name: "crash", cause: (*run).crash, effect: failsNode},
	{name: "crash-silently", cause: (*run).crashSilently, hardware: true, effect: failsNode},
	{name: "crash-container", cause: (*run).crashContainer, hardware: true, effect: failsNode},
	{name: "crash-all", cause: (*run).crashAll},
	{name: "crash-collecting", cause: (*run).crashCollecting, hardware: true},
	{name: "stop", cause: (*run).stop},
	{name: "pause", cause: (*run).pause, effect: failsNode},
	{name: "abandon", cause: (*run).pauseWithAbandonedWrites, hardware: true},
	{name: "isolate", cause: (*run).isolate, network: true, effect: failsNode},
	{name: "one-way", cause: (*run).cutOneWay, network: true, effect: failsNode},
	{name: "partial", cause: (*run).cutPartly, network: true, effect: failsNode},
	{name: "reset", cause: (*run).reset, hardware: true, effect: failsNode},
	{name: "reject", cause: (*run).reject, hardware: true, effect: failsNode},
	{name: "lose-large", cause: (*run).loseLarge, hardware: true, effect: failsNode},
	{name: "hung-sync", cause: (*run).hangSyncs, hardware: true, effect: failsNode},
	{name: "slow-sync", cause: (*run).slowSyncs, hardware: true, effect: slowsDisks},
	{name: "delay", cause: (*run).delayLinks, network: true, effect: slowsLinks},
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
	{name: "take-back", cause: (*run).restoreOrTakeBack},
	{name: "bucket", cause: (*run).disturbBucket},
}

// activeFault is a fault that lasts until it is healed.
type activeFault struct {
	text string
	// nodes has the node whose process or disk the fault affects, or both ends of a link.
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
		wanted := slices.Contains(r.Faults, kind.name) || (len(r.Faults) == 0 && len(names) < count)
		if !wanted || !r.canCause(kind) {
			continue
		}
		names = append(names, kind.name)
		chosen = append(chosen, slices.Repeat([]faultKind{kind}, pick(r.rand, 1, 2, 3))...)
	}
	if len(chosen) == 0 {
		r.t.Fatalf("this run can cause none of the faults %v: see faultKinds in test/sim/faults.go", r.Faults)
	}
	r.logf("faults of this run: %v", names)
	return chosen
}

func (r *run) canCause(kind faultKind) bool {
	isUnsupported := (kind.network && r.world.Network() == nil) || (kind.hardware && r.world.Hardware() == nil)
	return !isUnsupported && (kind.effect != 0 || !r.checksProgress)
}

// causeFaults starts and heals faults until the run's duration is over.
func (r *run) causeFaults() {
	r.world.RandomSleeps(true)
	defer r.world.RandomSleeps(false)
	kinds := r.chooseFaults()
	longestPause := pick(r.rand, 2*time.Second, 4*time.Second, 10*time.Second)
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
		target, pause := r.target(), longestPause
		if burst > 0 {
			burst--
			target, pause = pick(r.rand, target, stalled), min(pause, 2*time.Second)
		}
		pick(r.rand, kinds...).cause(r, target)
		next = r.now() + upTo(r.rand, pick(r.rand, pause, pause, 50*time.Millisecond))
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

// crash ends a process, whose connections are closed.
func (r *run) crash(m *member) { r.disturbProcess(m, "is killed", m.Kill, m.Start) }

// crashSilently ends a process together with its machine, so the others notice only silence.
func (r *run) crashSilently(m *member) {
	r.crashBehind(m, "is killed in silence", r.world.Hardware().Unplug)
}

// crashContainer ends a process whose address vanishes with it, as after `docker kill`.
func (r *run) crashContainer(m *member) {
	r.crashBehind(m, "is killed with its address", r.world.Hardware().DropConnects)
}

// crashBehind kills a node behind a fault of its network, which lasts until its next start.
func (r *run) crashBehind(m *member, state string, fault func(Node) (heal func())) {
	var heal func()
	kill := func() {
		heal = fault(m.Node)
		m.Kill()
	}
	r.disturbProcess(m, state, kill, func() {
		heal()
		m.Start()
	})
}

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

func linksBetween(m *member, others []*member) []link {
	return append(linksTo(m, others), linksFrom(m, others)...)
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
	r.disturbLinks(m.ID()+" is isolated", linksBetween(m, r.others(m)), r.world.Network().Cut)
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

// cutPartly cuts a node off from some of the others, which the rest still reach.
func (r *run) cutPartly(m *member) {
	others := r.others(m)
	others = others[:1+r.rand.IntN(len(others)-1)]
	r.disturbLinks(m.ID()+" is cut off from "+ids(others), linksBetween(m, others), r.world.Network().Cut)
}

// reset breaks all connections between a node and the others, which can connect again at once.
func (r *run) reset(m *member) {
	r.logf("the connections of %s are reset", m.ID())
	for _, other := range r.others(m) {
		r.world.Hardware().Reset(m.Node, other.Node)
	}
}

// reject puts a firewall that refuses connections between a node and some of the others.
func (r *run) reject(m *member) {
	others := r.others(m)
	others = others[r.rand.IntN(len(others)):]
	r.disturbLinks(m.ID()+" is rejected by "+ids(others), linksFrom(m, others), r.world.Hardware().Reject)
}

// largePacket is the size in bytes from which Hardware.LoseLarge drops a packet.
const largePacket = 1400

// loseLarge drops the large packets between a node and the others, so only heartbeats, votes and
// small entries pass.
func (r *run) loseLarge(m *member) {
	others, lose := r.others(m), r.world.Hardware().LoseLarge
	switch r.rand.IntN(3) {
	case 0:
		r.disturbLinks(m.ID()+" sends no large packets", linksFrom(m, others), lose)
	case 1:
		r.disturbLinks(m.ID()+" receives no large packets", linksTo(m, others), lose)
	default:
		r.disturbLinks(m.ID()+" sends and receives no large packets", linksBetween(m, others), lose)
	}
}

// groupWith returns m alone, m with some other nodes, or all nodes.
func (r *run) groupWith(m *member) []*member {
	others := r.others(m)
	count := pick(r.rand, 0, 1+r.rand.IntN(len(others)-1), len(others), len(others))
	return append(others[:count], m)
}

// longestDelay keeps a round trip within the heartbeat timeout, which Raft requires.
const longestDelay = 100 * time.Millisecond

// delayLinks delays all packets that some nodes send to other nodes.
func (r *run) delayLinks(m *member) {
	const rate = 10_000_000
	group, delay := r.groupWith(m), pick(r.rand, longestDelay/4, longestDelay/2, longestDelay)
	var links []link
	for _, from := range group {
		links = append(links, linksFrom(from, r.others(from))...)
	}
	r.disturbLinks(fmt.Sprintf("packets from %s take %v", ids(group), delay), links, func(from, to Node) func() {
		return r.world.Network().Slow(from, to, delay, rate)
	})
}

// disturbDisks makes the syncs of some nodes take d. Each node can be healed by itself.
func (r *run) disturbDisks(text string, group []*member, files Files, d time.Duration) {
	r.logf("%s", text)
	until := r.faultTime()
	for _, m := range group {
		heal := r.world.Hardware().SlowSyncs(m.Node, files, d)
		r.active = append(r.active, &activeFault{text, []*member{m}, until, heal})
	}
}

func (r *run) slowSyncs(m *member) {
	group := r.groupWith(m)
	r.disturbDisks(fmt.Sprintf("syncs on %s take %v", ids(group), r.slowSync), group, AllFiles, r.slowSync)
}

func (r *run) hangSyncs(m *member) {
	files := pick(r.rand, AllFiles, AllFiles, RaftFiles, StateFiles)
	r.disturbDisks(fmt.Sprintf("syncs on %s hang for %s", m.ID(), files), []*member{m}, files, time.Hour)
}
