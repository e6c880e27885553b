package checks

import (
	"context"
	"strings"
	"time"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// task is one periodic check. The runner's lock guards its fields.
type task struct {
	r     *Runner
	owner owner
	home  home
	check *record.Check // immutable
	// have is the status in the state, output the output stored with it.
	have   record.Status
	output string
	streak streak
	slow   bool // whether the last run was slow; only fire uses it
	timer  *time.Timer
	ctx    context.Context // cancelled when the task ends
	cancel context.CancelFunc
}

// newTask makes a task and starts its timer; the lock is held.
func (r *Runner) newTask(o owner, h home, c *record.Check, spread time.Duration) *task {
	t := &task{r: r, owner: o, home: h, check: c}
	t.setStored(c)
	t.ctx, t.cancel = context.WithCancel(r.ctx)
	t.timer = time.AfterFunc(jitter(min(spread, time.Duration(c.Interval))), t.fire)
	return t
}

// setStored records the status and output that the state has for the check; the lock is held.
func (t *task) setStored(c *record.Check) {
	t.have, t.output = c.Status, c.Output
}

// end removes the task; the lock is held. A run in progress ends soon, and its result is
// dropped.
func (t *task) end() {
	t.cancel()
	t.timer.Stop()
}

// begin reports whether the task is still active, and if so, makes Close wait for it.
func (t *task) begin() bool {
	t.r.mu.Lock()
	defer t.r.mu.Unlock()
	if t.ctx.Err() != nil {
		return false
	}
	t.r.wg.Add(1)
	return true
}

// fire is one run, started by the timer. The next run starts one interval after this one
// started.
func (t *task) fire() {
	if !t.begin() {
		return
	}
	defer t.r.wg.Done()
	next := time.Now().Add(time.Duration(t.check.Interval))
	res, ok := t.probe()
	if ok {
		ok = t.report(res)
	}
	if !ok {
		next = time.Now().Add(jitter(min(soon, time.Duration(t.check.Interval))))
	}
	t.r.mu.Lock()
	defer t.r.mu.Unlock()
	if t.ctx.Err() == nil {
		t.timer.Reset(max(time.Until(next), 0))
	}
}

// probe runs the check when a slot is free. It returns false if the task has ended or this node has
// no leader. Slow checks have slots of their own.
func (t *task) probe() (result, bool) {
	slots := t.r.run
	if t.slow {
		slots = t.r.slow
	}
	select {
	case slots <- struct{}{}:
	case <-t.ctx.Done():
		return result{}, false
	}
	defer func() { <-slots }()
	if !t.r.connected() {
		return result{}, false
	}
	res, ok := t.unreachable()
	if !ok {
		began := time.Now()
		res = t.runWithRetry()
		t.slow = time.Since(began) > slowRun
	}
	if t.ctx.Err() != nil || !t.r.connected() {
		return result{}, false
	}
	t.r.metrics.ran(res.status)
	return res, true
}

// connected reports whether this node has a leader. A node that is cut off from the cluster may
// also be cut off from healthy targets, and cannot know that its checks have moved.
func (r *Runner) connected() bool {
	if r.node == nil {
		return true
	}
	_, _, ok := r.node.Leader()
	return ok
}

// tries is the maximum number of attempts of a run if this process is paused.
const tries = 3

// runWithRetry runs the check, and repeats it if there was no response and this process was paused
// meanwhile.
func (t *task) runWithRetry() (res result) {
	timeout := time.Duration(t.check.Timeout)
	for range tries {
		ctx, cancel := context.WithTimeout(t.ctx, timeout)
		stopWatching := watchPauses(timeout / 20)
		res = t.r.probe(ctx, t.check)
		cancel()
		wasPaused := stopWatching()
		if !wasPaused || !res.noResponse || t.ctx.Err() != nil {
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
	if res.status == unknown {
		t.r.warnLocked(t, res.output)
		// The status stays. A critical check without an output gets the reason as its output.
		res.status = t.have
		return t.output == "" && t.have == record.Status_CRITICAL
	}
	t.streak.add(res.status)
	if t.have == res.status {
		firstRealRun := strings.HasPrefix(t.output, notChecked) && !strings.HasPrefix(res.output, notChecked)
		return res.output != "" && (t.output == "" || firstRealRun)
	}
	return t.streak.flips(t.have, res.status, t.check.PassingAfter, t.check.CriticalAfter)
}

// warnLocked logs, at most once a minute, that this node cannot run checks.
func (r *Runner) warnLocked(t *task, why string) {
	if time.Since(r.warned) < time.Minute {
		return
	}
	r.warned = time.Now()
	r.log.Warn("checks cannot be run; their status stays as it is", "check", t.check.Id, "service", t.owner.service, "instance", t.owner.instance, "reason", why)
}

// report replicates a result if shouldReport says so. It returns false if that failed. The check is
// then run again soon, and the new result is reported instead.
func (t *task) report(res result) bool {
	if !t.shouldReport(&res) {
		return true
	}
	select {
	case t.r.send <- struct{}{}:
	case <-t.ctx.Done():
		return true
	}
	defer func() { <-t.r.send }()
	applied, err := t.r.propose(t.ctx, t.update(res))
	switch {
	case t.ctx.Err() != nil:
		return true
	case err != nil:
		t.r.log.Warn("replicating the status of a check failed; retrying",
			"service", t.owner.service, "instance", t.owner.instance, "check", t.check.Id, "status", res.status, "error", err)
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
