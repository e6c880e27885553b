package client

import (
	"cmp"
	"context"
	"encoding/json"
	"strconv"
	"time"

	"github.com/neogan74/konsul/client/wire"
)

// LogOptions select the changes of [Changes.Log].
type LogOptions struct {
	// Prefix of the keys; empty = all keys.
	Prefix string
	// Key selects exactly one key. It excludes Prefix.
	Key string
	// Author selects the changes by this name, whether it is verified or not; empty = all.
	Author string
	// Change selects the change that has this index, with all its parts; 0 = all changes.
	Change uint64
	// Since omits the changes up to this point, which may be before the history; zero = none.
	Since Point
	// After is the Next of the previous page. An index in decimal continues after all its changes.
	After string
	// Limit is the most changes on the page; 0 = the server's default (100), at most 1,000.
	Limit int
	// Group makes Limit count changes, and returns only the first five keys of each.
	Group bool
	// Condense hides noise, the repeated writes of programs; see Log.Noise. It implies Group.
	// With Prefix, Key or Author, a page still begins with the newest change that they select.
	Condense bool
}

// LogEntry is one change of a key, without its value. [Client.Get] with At(Index) reads the value.
type LogEntry struct {
	Index uint64 `json:"index"`
	// Time and Author are as in Entry.
	Time   time.Time `json:"time,omitzero"`
	Author string    `json:"author,omitempty"`
	// Message says why the key changed, see [Message]; empty before the history.
	Message string `json:"message,omitempty"`
	// Undoes is the index of the change that this one reverts; 0 = it is no undo.
	Undoes uint64 `json:"undoes,omitempty"`
	// Change names the large change of which Index is a part, such as an import; 0 = none.
	Change uint64 `json:"change,omitempty"`
	// Unfinished reports that this change was interrupted, or is still being written. It needs
	// LogOptions.Group or LogOptions.Change.
	Unfinished bool `json:"unfinished,omitempty"`
	// Independent reports that independent writes share the index, such as concurrent calls of one
	// client. Its undo needs UndoOptions.Keys.
	Independent bool `json:"independent,omitempty"`
	// Kind is "created", "updated" or "deleted".
	Kind string `json:"kind"`
	Key  string `json:"-"`
	// BeforeHistory marks a key's last write before the history, which cannot be undone.
	BeforeHistory bool `json:"before_history,omitempty"`
	// Omitted counts the other keys of the change that LogOptions.Group has left out. It is in the
	// last entry.
	Omitted int `json:"omitted,omitempty"`
	// Uncounted reports that Omitted may be too low, because the node has ended a long search.
	Uncounted bool `json:"uncounted,omitempty"`
}

// Name returns the index by which people know the entry's change.
func (e LogEntry) Name() uint64 { return cmp.Or(e.Change, e.Index) }

// logFields is a LogEntry without its methods.
type logFields LogEntry

// logEntryJSON is a LogEntry in the HTTP API.
type logEntryJSON struct {
	logFields
	wire.EncodedKey
}

// MarshalJSON encodes the change as the HTTP API does: a key that is not UTF-8 is in base64.
func (e LogEntry) MarshalJSON() ([]byte, error) {
	return marshalPlain(logEntryJSON{logFields(e), wire.KeyOf([]byte(e.Key))})
}

// UnmarshalJSON reads what MarshalJSON writes.
func (e *LogEntry) UnmarshalJSON(b []byte) error {
	var j logEntryJSON
	if err := json.Unmarshal(b, &j); err != nil {
		return err
	}
	key, err := j.DecodeKey()
	*e = LogEntry(j.logFields)
	e.Key = string(key)
	return err
}

// Log is a page of changes: the newest index first, and the keys of one index in byte order.
type Log struct {
	Changes []LogEntry `json:"changes"`
	// Parts has the ascending indexes of the entries of LogOptions.Change, unless the page is
	// empty.
	Parts []uint64 `json:"parts,omitempty"`
	// Noise has the main authors and folders of what LogOptions.Condense hides, the busiest first.
	Noise []wire.NoiseSource `json:"noise,omitempty"`
	// OldestIndex is the index after which the node has all changes with the prefix. OldestTime is
	// its time; zero = unknown.
	OldestIndex uint64    `json:"oldest_index"`
	OldestTime  time.Time `json:"oldest_time,omitzero"`
	// Incomplete reports that the page reaches back to OldestIndex. Up to that index the log may
	// lack changes, above all those of busy keys.
	Incomplete bool `json:"incomplete,omitempty"`
	// Next is the LogOptions.After of the next page; empty = this is the last one. Other pages may
	// be short or empty.
	Next string `json:"next,omitempty"`
	// Events are the restores, recoveries and drops of the history among the page's indexes, the
	// newest first. LogOptions.Limit does not count them.
	Events []LogEvent `json:"events,omitempty"`
}

// LogEvent is a restore, a recovery or a drop of the history. [wire.LogEvent] describes the fields.
type LogEvent = wire.LogEvent

// Log reads one page of the newest changes of the keys that the token may read. With At or AsOf it
// omits later changes. It does not take Wait: use a watch to follow changes.
func (c Changes) Log(ctx context.Context, o LogOptions, options ...ReadOption) (Log, error) {
	req := getRequest("/changes").applyRead(options)
	if o.Prefix != "" {
		req.set("prefix", o.Prefix)
	}
	if o.Key != "" {
		req.set("key", o.Key)
	}
	if o.Author != "" {
		req.set("author", o.Author)
	}
	if o.Change != 0 {
		req.setUint("change", o.Change)
	}
	if o.Group {
		req.set("group", "true")
	}
	if o.Condense {
		req.set("condense", "true")
	}
	req.setPoint("since", o.Since)
	if o.After != "" {
		req.set("after", o.After)
	}
	if o.Limit != 0 {
		req.set("limit", strconv.Itoa(o.Limit))
	}
	return c.client.fetch[Log](ctx, req)
}
