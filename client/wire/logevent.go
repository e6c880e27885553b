package wire

import (
	"fmt"
	"strconv"
	"time"
)

// The kinds of a LogEvent.
const (
	LogRestore     = "restore"
	LogRecovery    = "recovery"
	LogHistoryDrop = "history_drop"
)

// LogEvent is a restore, a recovery or a drop of the history, in the response to GET /changes. An
// undo does not take it.
type LogEvent struct {
	Index uint64 `json:"index"`
	// Time and Author are as for the change of a key.
	Time   time.Time `json:"time,omitzero"`
	Author string    `json:"author,omitzero"`
	// Kind is LogRestore, LogRecovery or LogHistoryDrop.
	Kind string `json:"kind"`
	// Prefix is that of a drop; empty = all keys.
	Prefix string `json:"prefix,omitzero"`
}

// Summary says in one line what the author has done. It escapes unprintable characters.
func (e LogEvent) Summary() string {
	switch {
	case e.Kind == LogRestore:
		return "restored a backup, which replaced all keys"
	case e.Kind == LogRecovery:
		return "recovered the cluster from one node, which may have lacked the newest writes"
	case e.Kind == LogHistoryDrop && e.Prefix == "":
		return "dropped the whole history"
	case e.Kind == LogHistoryDrop:
		return "dropped the history of the prefix " + strconv.Quote(e.Prefix)
	}
	return strconv.Quote(e.Kind) // from a newer server
}

// DescribeIndex explains why the event's index cannot be shown or undone as a change.
func (e LogEvent) DescribeIndex() string {
	text := fmt.Sprintf("index %d is %s, which has no differences to show or to undo", e.Index, e.noun())
	if e.Kind == LogRestore {
		text += " (`konsul backup list` has the data that it replaced, while that is kept)"
	}
	return text
}

// DescribeGap says what a log may lack up to its oldest index. events are those of one page, so a
// cause that is not among them may still be an event.
func DescribeGap(oldest uint64, events []LogEvent) string {
	for _, e := range events {
		if e.Index == oldest {
			return "it may lack changes, because that index is " + e.noun()
		}
	}
	return "it may lack changes, such as those of busy keys or those before a drop, a restore or a recovery"
}

func (e LogEvent) noun() string {
	switch e.Kind {
	case LogRestore:
		return "a restore of a backup"
	case LogRecovery:
		return "a recovery of the cluster"
	case LogHistoryDrop:
		return "a drop of the history"
	}
	return "the event " + strconv.Quote(e.Kind) // from a newer server
}
