package noise

import (
	"slices"
	"time"
)

// A series is one author's changes of a key, or its similar changes in a folder. A run is a part of
// a series without a pause. This file counts runs, and decides when they become busy.

// maxPause ends a run. It is also the age from which a value is settled.
const maxPause = time.Hour

// rule says when a run becomes busy. It then stays busy until it ends.
type rule struct {
	// changes is how many entries it takes. In a folder, only those with a further name count.
	changes float32
	// pace is the longest average time between them. A slower run starts again.
	pace time.Duration
	// duration is how long the run must have lasted.
	duration time.Duration
}

var (
	keyRule    = rule{changes: 20, pace: maxPause}
	folderRule = rule{changes: 120, pace: 15 * time.Minute}
	// queueRule is for short-lived keys, which people rarely write in such numbers.
	queueRule = rule{changes: 20, pace: 15 * time.Minute}
	// settledRule is for old values. A script that destroys them by mistake must stay visible.
	settledRule = rule{changes: 120, pace: time.Minute, duration: time.Hour}
)

// newMessageWeight is what a change counts if its message differs from the previous one. So the
// commits of a pipeline stay visible, but a program with a number in its message does not.
const newMessageWeight = 0.1

func (w write) ruleForFolders() rule {
	switch {
	case w.has(settled):
		return settledRule
	case w.has(deletes), w.has(expires):
		return queueRule
	}
	return folderRule
}

// run is the range of a run. The fields are stored.
type run struct {
	Series uint64
	// From and To are the indexes of its first and last change, and Time the time of the last.
	From, To uint64
	Time     int64
}

// continuesWith reports whether a write of the series belongs to the run. After a crash, it may be
// one that the run has already.
func (r *run) continuesWith(w write) bool {
	return r.From <= w.index && (w.index <= r.To || between(r.Time, w.time) < maxPause)
}

func (r *run) extend(w write) {
	if w.index > r.To {
		r.To, r.Time = w.index, w.time
	}
}

// between returns the distance of two times, also if the clock has stepped back.
func between(a, b int64) time.Duration { return (time.Duration(b-a) * time.Microsecond).Abs() }

// tally is a run that is not busy.
type tally struct {
	run
	began   int64
	changes float32
	// message is a hash of the last counted message, and counted the index of its entry.
	message uint32
	counted uint64
}

// count adds a write to its runs. It returns a busy one; nil if there is none.
func (d *Detector) count(key []byte, w write, message string) *run {
	s := d.seriesOf(key, w)
	if r := d.busyRunOf(&s, w); r != nil {
		r.extend(w)
		return r
	}
	d.countIn(s.key, keyRule, w, message, true)
	// A folder counts the names directly in it. So jobs/ becomes busy with jobs/1/state,
	// jobs/2/state and so on, but app/ does not with app/jobs/1, app/jobs/2 and so on.
	isNewName := false
	for _, id := range slices.Backward(s.path[:s.depth+1]) {
		isNewName = d.countIn(id, w.ruleForFolders(), w, message, isNewName)
	}
	return d.busyRunOf(&s, w)
}

// countIn extends the run of a series, and counts the write if counts is set. It reports whether
// the write begins the run.
func (d *Detector) countIn(id uint64, r rule, w write, message string, counts bool) (begins bool) {
	t, found := d.counting.get(id)
	tooSlow := between(t.began, w.time) > maxPause+time.Duration(t.changes*float32(r.pace))
	begins = !found || !t.continuesWith(w) || tooSlow
	if begins {
		t = tally{run: run{Series: id, From: w.index}, began: w.time}
	}
	t.extend(w)
	if counts && w.index > t.counted {
		t.add(w.index, uint32(hash(d.seed, []byte(message))))
	}
	d.counting.put(id, t)
	if t.changes >= r.changes && between(t.began, w.time) >= r.duration {
		d.busy.add(t.run)
	}
	return begins
}

func (t *tally) add(index uint64, message uint32) {
	if t.counted == 0 || t.message == message {
		t.changes++
	} else {
		t.changes += newMessageWeight
	}
	t.counted, t.message = index, message
}

// markProducer applies queueRule to the author of an item that a busy consumer deletes, because
// only now is it known to be short-lived. since is the index at which the consumer began.
//
// Another author must have continued since then. Otherwise a token could delete someone's new
// settings, and turn both their creation and their deletion into noise.
func (d *Detector) markProducer(key []byte, item write, consumer string, since uint64) {
	for _, step := range []traits{creates, creates | explained, item.traits, item.traits | explained} {
		item.traits = step // a record does not tell how its key was created, or with which message
		s := d.seriesOf(key, item)
		for _, id := range s.folders() {
			t, _ := d.counting.get(id)
			if t.changes >= queueRule.changes && (item.author == consumer || t.To > since) {
				d.busy.add(t.run)
			}
		}
	}
}

// busyRunOf returns a busy run that has a write, or that the write continues; nil if there is none.
func (d *Detector) busyRunOf(s *series, w write) *run {
	return d.busy.find(s, w.index, func(r *run) bool { return r.continuesWith(w) })
}

// isInBusyRun reports whether an earlier write is part of a busy run.
func (d *Detector) isInBusyRun(key []byte, w write) bool {
	s := d.seriesOf(key, w)
	return d.busy.find(&s, w.index, func(r *run) bool { return w.index <= r.To }) != nil
}
