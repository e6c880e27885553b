package sim

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/neogan74/konsul/client/wire"
)

// progressTimeout is how long the cluster may take for each step of its recovery. It allows for the
// longest sleep at a failpoint, an election, and a snapshot after it.
const progressTimeout = 90 * time.Second

// healMajority heals as few nodes as a majority needs, while the clients continue. These nodes must
// serve, and every watch must catch up, wherever it was.
func (r *run) healMajority() error {
	rs := r.roles()
	healed := r.chooseMajority(rs)
	isHealed := func(m *member) bool { return slices.Contains(healed, m) }
	r.logf("healing only %s, and the links between them", ids(healed))
	for _, m := range r.members {
		if !isHealed(m) {
			r.abandon(m)
		}
	}
	r.heal(func(f *activeFault) bool {
		return !slices.ContainsFunc(f.nodes, func(m *member) bool { return !isHealed(m) })
	})
	serving := slices.DeleteFunc(slices.Clone(healed), func(m *member) bool { return !rs.isMember(m) })
	if err := r.awaitService(serving); err != nil {
		return err
	}
	r.serving.Store(&serving)
	defer r.serving.Store(nil)
	if err := r.awaitWatchers(); err != nil {
		return err
	}
	return r.awaitKeyFollowers()
}

// chooseMajority returns nodes that are a majority of the voters, however the changes of members
// that are in progress end.
func (r *run) chooseMajority(rs roles) []*member {
	var healed []*member
	// present counts the certain voters that are not left out, and absent the possible voters that
	// are. A node is left out if present still exceeds absent without it.
	present, absent := rs.count(rs.votes), 0
	for _, m := range shuffled(r.rand, r.members) {
		withoutPresent, withoutAbsent := present, absent
		if rs.votes(m) {
			withoutPresent--
		}
		if rs.mayVote(m) {
			withoutAbsent++
		}
		if withoutPresent > withoutAbsent {
			present, absent = withoutPresent, withoutAbsent
		} else {
			healed = append(healed, m)
		}
	}
	return healed
}

// abandon gives a node outside the majority a fault that lasts until healAll. A node without faults
// sometimes stays intact, so that the majority must also work while that node sends messages.
//
// A node never keeps only some of its links. As the leader, it could then have another majority,
// and a healed node that cannot reach it would rightly serve nothing.
func (r *run) abandon(m *member) {
	others, network := r.others(m), r.world.Network()
	hasFaults := slices.ContainsFunc(r.active, func(f *activeFault) bool { return slices.Contains(f.nodes, m) })
	switch choice := r.rand.IntN(6); {
	case choice == 0 && !hasFaults:
	case choice == 1 && network != nil:
		r.isolate(m)
	case choice == 2 && network != nil:
		r.disturbLinks(m.ID()+" receives nothing from "+ids(others), linksTo(m, others), network.Cut)
	case choice == 3 && network != nil:
		r.disturbLinks(m.ID()+" sends nothing to "+ids(others), linksFrom(m, others), network.Cut)
	case choice == 4:
		r.pause(m)
	default:
		r.crash(m)
	}
}

// healAll heals the remaining nodes. Every member must serve, and have the same state as the
// others, and the same past. Everything with a TTL must expire.
func (r *run) healAll() error {
	r.logf("healing all nodes")
	r.noTTLs.Store(true)
	r.heal(func(*activeFault) bool { return true })
	if err := r.await(r.allHaveJoined); err != nil {
		return err
	}
	rs := r.roles()
	members := slices.DeleteFunc(slices.Clone(r.members), func(m *member) bool { return !rs.isMember(m) })
	if err := r.awaitService(members); err != nil {
		return err
	}
	r.serving.Store(&members)
	if err := r.await(r.crowdsHaveBatched); err != nil {
		return err
	}
	if err := r.readWholePast(members); err != nil {
		return err
	}
	r.serving.Store(nil)
	if err := r.await(func() error { return r.allExpired(members[0]) }); err != nil {
		return err
	}
	if err := r.await(func() error { return r.revokedSessionsHaveEnded(members[0]) }); err != nil {
		return err
	}
	if err := r.awaitCollection(members[0]); err != nil {
		return err
	}
	if err := r.await(func() error { return r.sameDigests(members) }); err != nil {
		return err
	}
	if err := r.await(func() error { return r.readWholeState(members[0]) }); err != nil {
		return err
	}
	for _, m := range r.members {
		if r.status(m).State == "diverged" {
			return fmt.Errorf("%s calls itself diverged", m.ID())
		}
	}
	if r.world.Bucket() == nil {
		return nil
	}
	return r.checkBackups(members)
}

// allHaveJoined returns an error if a node is outside the cluster, although no operator has asked
// for its removal.
func (r *run) allHaveJoined() error {
	for m, roles := range r.roles() {
		current, requested := roles[0], roles[1:]
		if current == outside && !slices.Contains(requested, outside) {
			return fmt.Errorf("%s has not joined", m.ID())
		}
	}
	return nil
}

// await repeats try until it succeeds. After progressTimeout it returns the last error, and the
// status of each node.
func (r *run) await(try func() error) error {
	end := r.now() + progressTimeout
	for {
		err := try()
		if err == nil {
			return nil
		}
		if r.now() > end {
			return fmt.Errorf("no progress for %v: %w\n%s", progressTimeout, err, r.describeNodes())
		}
		time.Sleep(200 * time.Millisecond)
	}
}

// awaitService waits until each node has served a write and a linearizable read of all keys.
func (r *run) awaitService(members []*member) error {
	c := r.newClient()
	for _, m := range members {
		err := r.await(func() error {
			put := c.write(m, c.put("probe", nil, 0), false)
			if put.status != http.StatusOK {
				return fmt.Errorf("%s serves no write: %v", m.ID(), put)
			}
			list := c.read(m, &read{list: true})
			if list.status != http.StatusOK {
				return fmt.Errorf("%s serves no read: %v", m.ID(), list)
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	r.logf("%s serve reads and writes", ids(members))
	return nil
}

// awaitWatchers waits until each watcher has all changes up to the newest index of this moment.
func (r *run) awaitWatchers() error {
	goal := r.newest.Load()
	err := r.await(func() error {
		for _, w := range r.watchers {
			if at := w.position.Load(); at < goal {
				return fmt.Errorf("the watch of %q is at index %d, and does not reach %d", w.prefix, at, goal)
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	return r.awaitFollowers()
}

// awaitFollowers waits until each follower has the last change that a watcher of its prefix has
// received. The newest index is no goal for them, because they report only changes.
func (r *run) awaitFollowers() error {
	goals := map[string]uint64{}
	for _, w := range r.watchers {
		goals[w.prefix] = max(goals[w.prefix], w.changed.Load())
	}
	return r.await(func() error {
		for _, f := range r.followers {
			if at := f.position.Load(); at < goals[f.prefix] {
				return fmt.Errorf("the copy of %q is at index %d, and does not reach %d", f.prefix, at, goals[f.prefix])
			}
		}
		return nil
	})
}

// awaitKeyFollowers waits until each WatchKey has the entry that a read returns, or one that was
// written during the wait. It may never have the newest entry of a key that changes often.
func (r *run) awaitKeyFollowers() error {
	c := r.newClient()
	begin := r.newest.Load()
	for _, f := range r.keyFollowers {
		err := r.await(func() error {
			get := c.read(c.nextNode(), &read{key: f.prefix})
			isServed := get.status == http.StatusOK || get.failure.Code == "key_not_found"
			at := f.position.Load()
			if at > begin || (isServed && at == c.modified[f.prefix]) {
				return nil
			}
			return fmt.Errorf("WatchKey stays at modify index %d: %v", at, get)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (r *run) allExpired(m *member) error {
	for _, target := range []string{"/kv?values=true", "/sessions", "/services?detail=true"} {
		c := r.send(m, request{method: http.MethodGet, target: target})
		if c.status != http.StatusOK || strings.Contains(string(c.body), `"expires_in"`) {
			return fmt.Errorf("not everything with a TTL has expired: %v", c)
		}
	}
	return nil
}

// readWholeState takes a backup for the checker, because no other read shows the registry.
func (r *run) readWholeState(m *member) error {
	c := r.newClient().read(m, &read{backup: true})
	if c.status != http.StatusOK {
		return fmt.Errorf("%s serves no backup: %v", m.ID(), c)
	}
	return nil
}

func (r *run) sameDigests(members []*member) error {
	target := fmt.Sprint("/cluster/digest?at=", r.newest.Load())
	// All are asked at once, because a digest can take seconds, and needs an index above the GC
	// watermark.
	calls := make([]*call, len(members))
	var wg sync.WaitGroup
	for i, m := range members {
		wg.Go(func() { calls[i] = r.send(m, request{method: http.MethodGet, target: target}) })
	}
	wg.Wait()
	first := calls[0]
	for _, c := range calls {
		switch {
		case c.status != http.StatusOK:
			return errors.New(c.String())
		case string(c.body) != string(first.body):
			return fmt.Errorf("the states differ:\n\t%v\n\t%v", first, c)
		}
	}
	return nil
}

// status returns an empty status if the node does not respond.
func (r *run) status(m *member) (s wire.Status) {
	c := r.send(m, request{method: http.MethodGet, target: "/cluster/status"})
	_ = json.Unmarshal(c.body, &s)
	return s
}

func (r *run) describeNodes() string {
	var text strings.Builder
	for _, m := range r.members {
		s := r.status(m)
		if s.State == "" {
			fmt.Fprintf(&text, "\t%s does not respond\n", m.ID())
			continue
		}
		var voters []string
		for _, p := range s.Peers {
			if p.Voter {
				voters = append(voters, p.ID)
			}
		}
		fmt.Fprintf(&text, "\t%s is %s in term %d: leader %q, voters %v, log up to %d (term %d), applied %d\n",
			m.ID(), s.State, s.Term, s.LeaderID, voters, s.LastLogIndex, s.LastLogTerm, s.AppliedIndex)
	}
	return text.String()
}

func ids(members []*member) string {
	var ids []string
	for _, m := range members {
		ids = append(ids, m.ID())
	}
	slices.Sort(ids)
	return strings.Join(ids, ", ")
}
