package wire

import (
	"strconv"
	"time"
)

// The kinds of a LogEvent.
const (
	LogRestore     = "restore"
	LogRecovery    = "recovery"
	LogHistoryDrop = "history_drop"
)

// LogEvent is a restore, a recovery or a drop of the history, in the response to GET /changes. It
// cannot be undone.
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
