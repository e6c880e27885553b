package checks

import (
	"context"
	"strconv"
	"strings"
	"time"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/fair"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// task is one periodic check. It waits for its timer, then in a pool, and then it runs.
type task struct {
	r            *Runner
	owner        owner
	registration registration
	share        fair.Tenant // for whom its slots and proposals count
	check        *record.Check

	// The runner's lock guards the other fields.
	stored  *record.Check // check with the status and the output that the state has now
	streak  streak
	timer   *time.Timer
	ended   bool
	slow    bool  // whether the last run was slow
	pool    *pool // where it waits or runs, or did so last
	slots   int64 // how many the run holds, or the next one starts with
	needs   int64 // how many slots the run has needed so far
	started time.Time
	cancel  context.CancelFunc // ends the run and drops its result; nil between runs
}

// newTask makes a task and starts its timer; the lock is held.
func (r *Runner) newTask(o owner, reg registration, c *record.Check, spread time.Duration) *task {
	t := &task{r: r, owner: o, registration: reg, check: c, stored: c, pool: &r.quick, slots: 1}
	t.share = fair.Tenant{Group: strconv.FormatUint(c.Registrant, 36), Member: o.service}
	t.timer = time.AfterFunc(jitter(min(spread, time.Duration(c.Interval))), t.due)
	return t
}

// end removes the task; the lock is held. A run in progress ends soon and releases its slots.
func (t *task) end() {
	t.ended = true
	t.timer.Stop()
	if t.cancel != nil {
		t.cancel()
	} else {
		t.pool.remove(t)
	}
}

// due is the function of the timer.
func (t *task) due() {
	t.r.mu.Lock()
	defer t.r.mu.Unlock()
	if !t.ended {
		t.nextPool().enqueue(t)
	}
}

// nextPool returns the pool in which the task belongs; the lock is held.
func (t *task) nextPool() *pool {
	switch {
	case !t.slow:
		return &t.r.quick
	case t.stored.Status == record.Status_CRITICAL:
		return &t.r.failed
	}
	return &t.r.slow
}

// start starts a run that has got its slots; the lock is held. The run keeps them until its result
// is replicated, which bounds the results that wait.
func (t *task) start() {
	ctx, cancel := context.WithCancel(t.r.ctx)
	t.cancel = cancel
	t.started = time.Now()
	t.needs = 1
	t.r.wg.Go(func() {
		res, ok := t.probe(ctx)
		if ok {
			ok = t.report(ctx, res)
		}
		t.finish(ok)
	})
}

// finish releases the slots of a run. The next run is due one interval after this one started, or
// soon if this one was not complete.
func (t *task) finish(complete bool) {
	t.r.mu.Lock()
	defer t.r.mu.Unlock()
	t.cancel()
	t.cancel = nil
	t.pool.remove(t)
	if t.ended {
		return
	}
	interval := time.Duration(t.check.Interval)
	if complete {
		t.slots = t.needs
		t.timer.Reset(interval - time.Since(t.started))
	} else {
		t.timer.Reset(jitter(min(soon, interval)))
	}
}

// reserve gives the run of ctx the slots for an amount of memory. If there are none, it ends the
// run, and the next one starts with more. It does not wait, because runs that hold slots and wait
// for more could deadlock.
func (t *task) reserve(ctx context.Context, memory int64) bool {
	t.r.mu.Lock()
	defer t.r.mu.Unlock()
	if ctx.Err() != nil {
		return false
	}
	t.needs = max(t.needs, min((memory+slotMemory-1)/slotMemory, t.pool.slots))
	if t.needs <= t.slots {
		return true
	}
	taken := t.pool.take(t, t.needs-t.slots)
	if taken {
		t.slots = t.needs
		return true
	}
	t.slots = min(2*t.needs, t.pool.slots)
	t.slow = time.Since(t.started) >= slowRun // a target that has recovered leaves the failed pool
	t.cancel()
	return false
}

// leaveQuickPool moves the run of ctx to the pool of a slow check. If that is full, it ends the
// run, and the next one waits there.
func (t *task) leaveQuickPool(ctx context.Context) {
	t.r.mu.Lock()
	defer t.r.mu.Unlock()
	if ctx.Err() != nil || t.pool != &t.r.quick {
		return
	}
	t.slow = true
	t.slots = t.needs
	next := t.nextPool()
	admitted := next.admit(t, t.slots)
	if !admitted {
		t.cancel()
		return
	}
	t.pool = next
	t.r.quick.remove(t)
}

// probe runs the check. It returns false if the run was ended early or this node has no leader.
func (t *task) probe(ctx context.Context) (result, bool) {
	if !t.r.host.Connected() {
		return result{}, false
	}
	began := time.Now()
	timeout := time.Duration(t.check.Timeout)
	if timeout > slowRun {
		timer := time.AfterFunc(slowRun, func() { t.leaveQuickPool(ctx) })
		defer timer.Stop()
	}
	res, ok := t.unreachable()
	if !ok {
		res = t.runWithRetry(ctx)
	}
	if ctx.Err() != nil || !t.r.host.Connected() {
		return result{}, false
	}
	t.r.metrics.ran(res.status)
	t.r.mu.Lock()
	defer t.r.mu.Unlock()
	t.slow = time.Since(began) >= min(slowRun, timeout)
	return res, true
}

// tries is the maximum number of attempts of a run if this process is paused.
const tries = 3

// runWithRetry runs the check, and repeats it if there was no response and this process was paused
// meanwhile.
func (t *task) runWithRetry(ctx context.Context) (res result) {
	reserve := func(memory int64) bool { return t.reserve(ctx, memory) }
	metered := context.WithValue(ctx, reserveKey{}, reserveFunc(reserve))
	timeout := time.Duration(t.check.Timeout)
	for range tries {
		attempt, cancel := context.WithTimeout(metered, timeout)
		stopWatching := watchPauses(timeout / 20)
		res = t.r.probe(attempt, t.check)
		cancel()
		wasPaused := stopWatching()
		if !wasPaused || !res.noResponse || ctx.Err() != nil {
			break
		}
	}
	return res
}

// shouldReport evaluates a result and reports whether to replicate it: a change of the status, or
// the first result that confirms the registered status, because it supplies the first output.
func (t *task) shouldReport(res *result) bool {
	t.r.mu.Lock()
	defer t.r.mu.Unlock()
	have, output := t.stored.Status, t.stored.Output
	if res.status == unknown {
		t.r.warnLocked(t, res.output)
		// The status stays. A critical check without an output gets the reason as its output.
		res.status = have
		return output == "" && have == record.Status_CRITICAL
	}
	t.streak.add(res.status)
	// A failure must not turn a critical check into a warning, which counts as healthy.
	if have == record.Status_PASSING && t.streak.warns(t.check) {
		res.status = record.Status_WARNING
	}
	if have == res.status {
		firstRealRun := strings.HasPrefix(output, notChecked) && !strings.HasPrefix(res.output, notChecked)
		return res.output != "" && (output == "" || firstRealRun)
	}
	return t.streak.flips(have, res.status, t.check.PassingAfter, t.check.CriticalAfter)
}

// warnLocked logs, at most once a minute, that this node cannot run checks.
func (r *Runner) warnLocked(t *task, why string) {
	if time.Since(r.warned) < time.Minute {
		return
	}
	r.warned = time.Now()
	r.log.Warn("checks cannot be run; their status stays as it is",
		"check", t.check.Id, "service", t.owner.service, "instance", t.owner.instance, "reason", why)
}

// report replicates a result if shouldReport says so. It returns false if that failed. The check is
// then run again soon, and the new result is reported instead.
func (t *task) report(ctx context.Context, res result) bool {
	if !t.shouldReport(&res) {
		return true
	}
	reservation := &fair.Reservation{Tenant: t.share}
	if err := t.r.send.Wait(ctx, reservation); err != nil {
		return false
	}
	defer t.r.send.Release(reservation)
	applied, err := t.r.propose(ctx, t.update(res))
	switch {
	case ctx.Err() != nil:
		return false
	case err != nil:
		t.r.log.Warn("replicating the status of a check failed; retrying",
			"service", t.owner.service, "instance", t.owner.instance, "check", t.check.Id,
			"status", res.status, "error", err)
		return false
	case applied.Code != command.Result_OK:
		// The check was removed or registered again; the change arrives with the state.
		t.r.log.Debug("dropping an outdated check result", "check", t.check.Id, "code", applied.Code)
		return true
	}
	return true // the new status arrives with the state
}

func (t *task) update(res result) *command.CheckUpdate {
	u := &command.CheckUpdate{Id: t.check.Id, Status: res.status, Output: res.output, CreateIndex: t.check.CreateIndex}
	if t.owner.service == "" {
		u.Node = t.owner.node
	} else {
		u.Service, u.Instance = t.owner.service, t.owner.instance
	}
	return u
}
