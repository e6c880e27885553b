package kv

import (
	"cmp"
	"slices"
	"time"

	"github.com/neogan74/konsul/service/request"
)

// A move must never delete a value that it has not copied. So its chunks consist of pairs: the
// write of a copy, and the deletion of its original. A pair is proposed in one transaction, or not
// at all. It has the write even if the destination is equal already, for the sake of its condition.

// addMove adds a pair.
func (p *planner) addMove(copied Difference, ttl time.Duration, original Difference) error {
	if _, err := p.makeRoom(opOf(copied, ttl), opOf(original, 0)); err != nil {
		return err
	}
	if err := cmp.Or(p.add(copied, ttl), p.add(original, 0)); err != nil {
		return err
	}
	p.chunk[len(p.chunk)-1].replaced = Version{} // the value lives on, so no change is replaced
	return nil
}

// withoutChangedPairs is withoutChanged for a move. v is the newest state.
func (c *committer) withoutChangedPairs(
	v request.View, earlier *earlierAttempt, chunk []plannedWrite,
) (rest []plannedWrite, err error) {
	states := comparison{storedKeys{view: c.from}, storedKeys{view: v}}
	for pair := range slices.Chunk(chunk, 2) {
		write, deletion := pair[0], pair[1]
		copied, errCopied := states.read(write.op.Key)
		original, errOriginal := states.read(deletion.op.Key)
		switch {
		case errCopied != nil || errOriginal != nil:
			err = cmp.Or(errCopied, errOriginal)
		case original.After == nil && Satisfies(copied.After, write.wanted): // already done
			c.report.unchanged += 2
			err = cmp.Or(earlier.consider(c.ctx, v, write), earlier.consider(c.ctx, v, deletion))
		case !write.holds(copied):
			err = c.report.addConflict(c.ctx, v, copied, "")
		case !deletion.holds(original):
			err = c.report.addConflict(c.ctx, v, original, "")
		default:
			rest = append(rest, pair...)
		}
		if err != nil {
			return nil, err
		}
	}
	return rest, c.resume(v, earlier, len(rest) == 0)
}
