package sim

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"sort"
	"strings"
	"time"

	"github.com/neogan74/konsul/fsm/command"
)

// checker compares a history with the model's states and results.
type checker struct {
	*truth
	history  *history
	appliers appliers
	// seen has each response that was the first to show a newer version, in order of time.
	seen     []sighting
	problems []problem
	// acknowledged has the write to keys that has got each result.
	acknowledged map[*command.Result]*write
}

// sighting is the moment at which a client knew that a version was committed.
type sighting struct {
	at    time.Duration
	index uint64
	call  *call
}

// problem is a broken promise.
type problem struct {
	at   time.Duration
	text string
}

func (p problem) String() string { return p.text }

// check returns the promises that the history breaks, the earliest first.
func check(journal []Applied, h *history) []problem {
	truth, err := replay(journal)
	if err != nil {
		return []problem{{text: err.Error()}}
	}
	c := &checker{truth: truth, history: h, appliers: appliersOf(journal), acknowledged: map[*command.Result]*write{}}
	c.collectSightings(h)
	for _, call := range h.calls {
		c.checkStatus(call)
	}
	c.checkRewrites(h)
	c.checkWrites(h.writes)
	c.checkOwners(h)
	c.checkRevocations()
	c.checkClock(h.writes)
	c.checkHost()
	for _, l := range h.leaves {
		c.checkLeave(l)
	}
	c.checkRestores()
	c.checkReturns(journal)
	c.checkRestoreClocks(journal)
	c.checkPast(h)
	for _, r := range h.reads {
		c.checkRead(r)
	}
	for _, s := range h.streams {
		c.checkStream(s)
	}
	for _, p := range h.states {
		c.checkStates(p)
	}
	for _, k := range h.keyStates {
		c.checkKeyStates(k)
	}
	slices.SortStableFunc(c.problems, func(a, b problem) int { return cmp.Compare(a.at, b.at) })
	return c.problems
}

func (c *checker) report(call *call, format string, args ...any) {
	c.problems = append(c.problems, problem{call.received, fmt.Sprintf(format, args...) + "\n\t" + call.String()})
}

func (c *checker) collectSightings(h *history) {
	var all []sighting
	for _, call := range h.calls {
		all = append(all, sighting{call.received, c.at(call.index).index, call})
	}
	for _, s := range h.streams {
		for _, e := range s.events {
			all = append(all, sighting{e.received, e.index, s.call})
		}
	}
	slices.SortFunc(all, func(a, b sighting) int { return cmp.Compare(a.at, b.at) })
	c.seen = []sighting{{at: -time.Hour}}
	for _, s := range all {
		if s.index > c.seen[len(c.seen)-1].index {
			c.seen = append(c.seen, s)
		}
	}
}

// seenBefore returns the newest version that any client had seen before a time.
func (c *checker) seenBefore(at time.Duration) sighting {
	return c.seen[sort.Search(len(c.seen), func(i int) bool { return c.seen[i].at >= at })-1]
}

// checkStatus reports errors that no fault explains. All requests of the workload are valid, except
// for some undos, which checkUndo judges.
func (c *checker) checkStatus(call *call) {
	isError := call.status >= 400
	isUndo := strings.HasPrefix(call.request.target, "/undo?")
	isInvalid := (call.status == http.StatusBadRequest && !isUndo) || call.status == http.StatusInternalServerError
	lacksCode := call.failure.Code == "" && !call.request.isForConsole()
	if isInvalid || (isError && lacksCode) {
		c.report(call, "the contract has no such error for this request")
	}
}

// checkClock checks that cluster time never runs faster than real time. The model expires keys and
// sessions exactly by cluster time, so together this shows that nothing expires early.
func (c *checker) checkClock(writes []*write) {
	var stamped []*call
	for _, w := range writes {
		first := w.attempts[0]
		isOwnEntry := slices.ContainsFunc(c.outcomes[w.identity], func(o outcome) bool {
			return o.entry == first.index
		})
		if isOwnEntry {
			stamped = append(stamped, first)
		}
	}
	slices.SortFunc(stamped, func(a, b *call) int { return cmp.Compare(a.index, b.index) })
	// An entry gets its stamp between the sending of the request and the response. base is the
	// earlier write whose stamp is known to be furthest behind real time.
	var base *call
	for _, call := range stamped {
		if base == nil {
			base = call
		}
		passed := c.at(call.index).stamp - c.at(base.index).stamp
		realTime := call.received - base.sent
		isTooFast := passed > realTime
		if isTooFast {
			c.report(call, "cluster time has advanced by %v in at most %v of real time, so TTLs end early\n\t%v",
				passed, realTime, base)
		}
		hasFallenBehind := passed < call.sent-base.sent
		if hasFallenBehind || isTooFast {
			base = call
		}
	}
}
