package checks

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/clock/sleep"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

func used(r *Runner, p *pool) int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return p.running.Size()
}

func everySecond(id string, status record.Status, timeout time.Duration, registrant uint64) []*record.Check {
	c := httpCheck(id, status)
	c.Interval, c.Timeout, c.Registrant = int64(time.Second), int64(timeout), registrant
	return []*record.Check{c}
}

// respondAfter is a run that needs slots and passes after a delay, unless ctx ends first.
func respondAfter(ctx context.Context, delay time.Duration, slots int64) result {
	reserve := ctx.Value(reserveKey{}).(reserveFunc)
	if !reserve(slots*slotMemory) || sleep.For(ctx, delay) != nil {
		return critical("")
	}
	return result{status: record.Status_PASSING}
}

func TestAFailureIsNoticedBesideACrowd(t *testing.T) {
	t.Parallel()
	const passing, failed = record.Status_PASSING, record.Status_CRITICAL
	for _, crowd := range []struct {
		name       string
		service    string // "" = each instance has its own
		registrant uint64
		status     record.Status
		delay      time.Duration
		slots      int64
	}{
		{"one service hangs", "crowd", 0, passing, time.Hour, 1},
		{"other instances are down", "web", 0, failed, time.Hour, 1},
		{"many services are down", "", 0, failed, time.Hour, 1},
		{"a token's services hang", "", 1, passing, time.Hour, 1},
		{"a token's services are almost slow", "", 1, passing, slowRun - time.Millisecond, 1},
		{"large responses", "crowd", 0, passing, time.Hour, 20},
		{"every result is a change", "crowd", 0, failed, 0, 1},
	} {
		bubble.Run(t, crowd.name, func(t *testing.T) {
			var hangs, noticed atomic.Bool
			node := &fakeNode{respond: func(u *command.CheckUpdate) (*command.Result, error) {
				if u.Id == "neighbour" {
					noticed.Store(true)
				}
				time.Sleep(time.Second)
				return &command.Result{}, nil
			}}
			r := newTestRunner(t, node, func(ctx context.Context, c *record.Check) result {
				switch {
				case c.Id == "crowd":
					return respondAfter(ctx, crowd.delay, crowd.slots)
				case hangs.Load():
					return respondAfter(ctx, time.Hour, 3)
				}
				return respondAfter(ctx, 0, 3)
			})
			for i := range 10 * minSlots {
				o := owner{service: crowd.service, instance: fmt.Sprint(i)}
				if o.service == "" {
					o.service = o.instance
				}
				r.set(o, here, everySecond("crowd", crowd.status, time.Minute, crowd.registrant), 0)
			}
			r.set(web, here, everySecond("neighbour", passing, 2*time.Second, 0), soon)
			time.Sleep(12 * time.Second)
			require.False(t, noticed.Load(), "a run that was ended early has counted")
			hangs.Store(true)
			time.Sleep(6 * time.Second) // the interval, a slot, the timeout, a proposal and a margin
			require.True(t, noticed.Load())
		})
	}
}

// Another token's slow checks preempt runs all the time.
func TestServicesThatHangBecomeCritical(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const timeout = 10 * time.Second
		var r *Runner
		began := time.Now()
		var told sync.Map
		node := &fakeNode{respond: func(u *command.CheckUpdate) (*command.Result, error) {
			assert.GreaterOrEqual(t, time.Since(began), timeout, "a preempted run has counted")
			told.Store(u.Service, true)
			r.set(owner{service: u.Service, instance: u.Instance}, here, everySecond(u.Id, u.Status, timeout, 0), 0)
			return &command.Result{}, nil
		}}
		r = newTestRunner(t, node, func(ctx context.Context, c *record.Check) result {
			if c.Id == "hangs" {
				return respondAfter(ctx, time.Hour, 1)
			}
			return respondAfter(ctx, slowRun+time.Millisecond, 1)
		})
		for i := range 2 * minSlots {
			r.set(owner{service: fmt.Sprint(i), instance: "1"}, here,
				everySecond("hangs", record.Status_PASSING, timeout, 0), soon)
		}
		for i := range minSlots / 4 {
			r.set(owner{service: "other", instance: fmt.Sprint(i)}, here,
				everySecond("slow", record.Status_PASSING, timeout, 1), soon)
		}
		time.Sleep(4 * timeout)
		for i := range 2 * minSlots {
			_, ok := told.Load(fmt.Sprint(i))
			require.True(t, ok, i)
		}
	})
}

func TestRunsTogetherStayWithinTheirMemory(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const each = 10
		var now, complete atomic.Int64
		r := newTestRunner(t, &fakeNode{}, func(ctx context.Context, _ *record.Check) result {
			res := respondAfter(ctx, 0, each)
			if res.status == record.Status_PASSING {
				assert.LessOrEqual(t, now.Add(each), int64(minSlots))
				time.Sleep(10 * time.Millisecond)
				now.Add(-each)
				complete.Add(1)
			}
			return res
		})
		for i := range minSlots {
			r.set(owner{service: "web", instance: fmt.Sprint(i)}, here,
				everySecond("http", record.Status_PASSING, time.Second, 0), 0)
		}
		time.Sleep(2 * time.Second)
		require.GreaterOrEqual(t, complete.Load(), int64(minSlots))
	})
}
