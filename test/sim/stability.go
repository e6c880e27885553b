package sim

import (
	"fmt"
	"time"
)

// This file checks the other half of availability: a leader that works stays the leader.

const (
	// harmlessPause is the longest pause that must cause no election. The rest of the timeout
	// covers the time since the last heartbeat, and the latency.
	harmlessPause = heartbeatTimeout * 7 / 10
	// settleTime lets a campaign end that a node has begun before it had contact with the leader.
	settleTime = 2 * heartbeatTimeout
)

// harmlessRound causes a fault that must not end the leader's term, in a cluster without other
// faults.
func (p *progressCheck) harmlessRound() error {
	if err := p.observe(settleTime); err != nil {
		return err
	}
	before := p.status(p.anyMember(p.rand))
	leader := p.member(before.LeaderID)
	if leader == nil {
		return fmt.Errorf("a cluster without faults has no leader:\n%s", p.describeNodes())
	}
	cause := pick(p.rand, p.pauseBriefly, p.resetAll, p.disturbFollower, p.disturbFollower)
	time.Sleep(cause(leader))
	for _, text := range p.heal(func(*activeFault) bool { return true }) {
		p.logf("healed: %s", text)
	}
	if err := p.awaitRecovery(); err != nil {
		return err
	}
	if after := p.status(leader); after.Term != before.Term {
		return fmt.Errorf("a harmless fault has ended term %d of the leader %s:\n%s",
			before.Term, leader.ID(), p.describeNodes())
	}
	return nil
}

// pauseBriefly pauses one, some or all nodes, and returns how long the fault should last.
func (p *progressCheck) pauseBriefly(leader *member) time.Duration {
	for _, m := range p.groupWith(pick(p.rand, leader, p.anyMember(p.rand))) {
		p.pause(m)
	}
	return pick(p.rand, harmlessPause, upTo(p.rand, harmlessPause))
}

// resetAll breaks the connections of the leader, and often those of all nodes.
func (p *progressCheck) resetAll(leader *member) time.Duration {
	for _, m := range p.groupWith(leader) {
		p.reset(m)
	}
	return heartbeatTimeout
}

// disturbFollower causes a fault of one follower's links, for longer than the timeout.
func (p *progressCheck) disturbFollower(leader *member) time.Duration {
	follower := p.others(leader)[0]
	cause := pick(p.rand, p.isolate, p.cutOneWay, p.cutPartly, p.loseLarge, p.reject, p.reject, p.crash)
	cause(follower)
	return heartbeatTimeout + upTo(p.rand, 4*heartbeatTimeout)
}
