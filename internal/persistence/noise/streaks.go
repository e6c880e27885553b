package noise

import (
	"cmp"
	"slices"
	"time"
)

// A series is one author's changes of a key, or its similar changes in a folder. A streak is a part
// of a series without a pause. This file counts streaks, and decides when they become busy.

const (
	// hourly and daily are the periods of common jobs, with some slack.
	hourly = 90 * time.Minute
	daily  = 26 * time.Hour
	// settledAge is the age from which a value is settled.
	settledAge = time.Hour
)

// rule says when a streak becomes busy. It then stays busy until it ends.
type rule struct {
	// changes is how many changes it takes. In a folder, only those with a new name count.
	changes float32
	// perHour is how many of them count in one hour; 0 = all.
	perHour float32
	// pause ends the streak.
	pause time.Duration
	// pace is the longest average time between the changes. A slower streak starts again.
	pace time.Duration
}

var (
	keyRule    = rule{changes: 20, pause: hourly, pace: hourly}
	folderRule = rule{changes: 120, pause: hourly, pace: 15 * time.Minute}
	// sharedKeyRule is for a key that workers write in turn, so that each may wait for hours.
	sharedKeyRule = rule{changes: 20, pause: daily, pace: hourly}
	// queueRule is for short-lived keys, which people rarely write in such numbers.
	queueRule = rule{changes: 20, pause: hourly, pace: hourly}
	// settledRule is for old values. It takes three separate hours, so it finds a nightly
	// job, but not a script that destroys them by mistake.
	settledRule = rule{changes: 120, perHour: 40, pause: daily, pace: 10 * time.Minute}
)

// newMessageWeight is what a change counts if its message differs from the previous one. So the
// commits of a pipeline stay visible, but a program with a number in its message does not.
const newMessageWeight = 0.1

func (w write) ruleForKey(replaced write) rule {
	if replaced.index > 0 && replaced.author != w.author && !w.has(settled) {
		return sharedKeyRule
	}
	return keyRule
}

func (w write) ruleForFolders() rule {
	switch {
	case w.has(settled):
		return settledRule
	case w.has(deletes), w.has(expires):
		return queueRule
	}
	return folderRule
}

// streak says where a streak begins and ends. The fields are stored.
type streak struct {
	Series uint64
	// From and To are the indexes of its first and last change, and Time the time of the last.
	From, To uint64
	Time     int64
}

// continuesWith reports whether a write of the series belongs to the streak. After a crash, it may
// be one that the streak has already.
func (s *streak) continuesWith(w write, pause time.Duration) bool {
	return s.From <= w.index && (w.index <= s.To || between(s.Time, w.time) < pause)
}

func (s *streak) extend(w write) {
	if w.index > s.To {
		s.To, s.Time = w.index, w.time
	}
}

// between returns the distance of two times, also if the clock has stepped back.
func between(a, b int64) time.Duration { return (time.Duration(b-a) * time.Microsecond).Abs() }

// tally is a streak that is not busy.
type tally struct {
	streak
	changes float32
	// deadline is the time at which the streak is too slow. Each change moves it by the rule's
	// pace.
	deadline int64
	// inHour counts the changes since the time hour.
	hour   int64
	inHour float32
	// message is a hash of the last counted message, and counted the name of its change.
	message uint32
	counted uint64
	// deletions counts the entries that have soon deleted one of the streak's keys. firstDeletion
	// and lastDeletion are their indexes.
	deletions                   float32
	firstDeletion, lastDeletion uint64
}

// count adds a write to its streaks.
func (d *Detector) count(key []byte, w, replaced write, message string) {
	s := d.seriesOf(key, w)
	forKey := w.ruleForKey(replaced)
	forFolders := w.ruleForFolders()
	ofKey := d.busy.find([]uint64{s.key}, w.index, func(b *streak) bool { return b.continuesWith(w, forKey.pause) })
	ofFolder := d.busy.find(s.folders(), w.index, func(b *streak) bool { return b.continuesWith(w, forFolders.pause) })
	if ofKey != nil {
		ofKey.extend(w)
	}
	if ofFolder != nil {
		ofFolder.extend(w)
	}
	if ofKey != nil || ofFolder != nil {
		return // the items of a queue would push all other streaks out of the table
	}
	d.countIn(s.key, forKey, w, message, true)
	// A folder counts the names directly in it. So jobs/ becomes busy with jobs/a/state,
	// jobs/b/state and so on, but app/ does not with app/jobs/1, app/jobs/2 and so on.
	isNewName := false
	for _, id := range slices.Backward(s.path[s.top : s.depth+1]) {
		isNewName = d.countIn(id, forFolders, w, message, isNewName)
	}
}

// countIn extends the streak of a series, and counts the write if counts is set. It reports whether
// the series was idle before.
func (d *Detector) countIn(id uint64, r rule, w write, message string, counts bool) (wasIdle bool) {
	t, found := d.counting.get(id)
	wasIdle = !found || !t.continuesWith(w, hourly)
	if !found || !t.continuesWith(w, r.pause) || w.time > t.deadline {
		t = tally{streak: streak{Series: id, From: w.index}, deadline: w.time + r.pause.Microseconds()}
	}
	t.extend(w)
	if counts && w.change > t.counted {
		t.add(r, w, uint32(hash(d.seed, []byte(message))))
	}
	d.counting.put(id, t)
	if t.changes >= r.changes {
		d.busy.add(t.streak)
	}
	return wasIdle
}

func (t *tally) add(r rule, w write, message uint32) {
	var weight float32 = 1
	if t.counted > 0 && t.message != message {
		weight = newMessageWeight
	}
	t.counted, t.message = w.change, message
	t.deadline += int64(weight * float32(r.pace.Microseconds()))
	if between(t.hour, w.time) >= time.Hour {
		t.hour, t.inHour = w.time, 0
	}
	t.inHour += weight
	if r.perHour == 0 || t.inHour <= r.perHour {
		t.changes += weight
	}
}

// countDeletion applies queueRule to the writer of a key that is deleted soon, because only now is
// the key known to be short-lived.
//
// If another author deletes the keys, their writer must have continued meanwhile. Otherwise a token
// could delete someone's new settings, and turn both their creation and their deletion into noise.
func (d *Detector) countDeletion(key []byte, item, deletion write) {
	// A record does not tell how its key was created, or whether its entry had a message.
	for _, guess := range []traits{creates, creates | hasMessage, item.traits, item.traits | hasMessage} {
		item.traits = guess
		s := d.seriesOf(key, item)
		for _, id := range s.folders() {
			t, found := d.counting.get(id)
			if !found || t.lastDeletion >= deletion.change {
				continue
			}
			t.deletions++
			t.deadline += queueRule.pace.Microseconds()
			t.firstDeletion = cmp.Or(t.firstDeletion, deletion.index)
			t.lastDeletion = deletion.change
			d.counting.put(id, t)
			isQueue := item.author == deletion.author || t.To > t.firstDeletion
			if isQueue && min(t.changes, t.deletions) >= queueRule.changes {
				d.busy.add(t.streak)
			}
		}
	}
}

// isStillBusy reports whether an old write is part of a folder's busy streak that continues at a
// time.
func (d *Detector) isStillBusy(key []byte, old write, now int64) bool {
	s := d.seriesOf(key, old)
	return d.busy.find(s.folders(), old.index, func(b *streak) bool { return between(b.Time, now) < daily }) != nil
}

// scope says what a busy streak covers.
type scope uint8

const (
	busyKey scope = 1 << iota
	busyFolder
)

// scopeOf returns the scopes of the busy streaks that have a counted write; 0 if there are none.
func (d *Detector) scopeOf(key []byte, w write) (found scope) {
	s := d.seriesOf(key, w)
	hasWrite := func(b *streak) bool { return w.index <= b.To }
	if d.busy.find([]uint64{s.key}, w.index, hasWrite) != nil {
		found |= busyKey
	}
	if d.busy.find(s.folders(), w.index, hasWrite) != nil {
		found |= busyFolder
	}
	return found
}

// scopeOfRecord is scopeOf for a result of writeOf. It tries the traits that a record omits.
func (d *Detector) scopeOfRecord(key []byte, w write) (found scope) {
	known := w.traits
	for _, guess := range []traits{0, hasMessage, settled} {
		w.traits = known | guess
		found |= d.scopeOf(key, w)
	}
	return found
}
