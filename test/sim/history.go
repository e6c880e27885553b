package sim

import (
	"fmt"
	"net/http"
	"net/url"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/fsm/command"
)

// history is everything that the clients have sent and received.
type history struct {
	mu       sync.Mutex
	calls    []*call // all requests, also those below
	writes   []*write
	reads    []*read
	streams  []*stream
	leaves   []leave
	rewrites []*rewrite
	diffs    []*diff
	quiet    []quietChange
	sessions []ownedSession
	// states has the results of each eventSource and each call of WatchPrefix, and keyStates those
	// of WatchKey.
	states    []*prefixStates
	keyStates []*keyStates
	// restores has those that were acknowledged, and returns the requests that take them back.
	restores []acknowledgedRestore
	returns  []restoreReturn
	// largeLogs has what a client has read after each large change.
	largeLogs []*largeLog
	// limits and damaged, the ids of the nodes with a damaged file, explain a loss of the past.
	limits  HistoryLimits
	damaged []string
	// thinned counts the indexes in the thinned histories of all members.
	thinned atomic.Uint64
}

func (h *history) addCall(c *call)     { add(h, &h.calls, c) }
func (h *history) addWrite(w *write)   { add(h, &h.writes, w) }
func (h *history) addRead(r *read)     { add(h, &h.reads, r) }
func (h *history) addStream(s *stream) { add(h, &h.streams, s) }

func add[T any](h *history, list *[]T, item T) {
	h.mu.Lock()
	defer h.mu.Unlock()
	*list = append(*list, item)
}

func (h *history) summary() string {
	var acknowledged, unknown, served, past, events, states, rewrites int
	for _, w := range h.writes {
		if last := w.attempts[len(w.attempts)-1]; last.index != 0 {
			acknowledged++
		} else if !last.refused() {
			unknown++
		}
	}
	for _, r := range h.reads {
		if r.index != 0 {
			served++
		}
		if r.isPast() && r.isServed() {
			past++
		}
	}
	for _, s := range h.streams {
		events += len(s.events)
	}
	for _, p := range h.states {
		states += len(p.states)
	}
	for _, k := range h.keyStates {
		states += len(k.states)
	}
	for _, r := range h.rewrites {
		if r.status == http.StatusOK {
			rewrites++
		}
	}
	return fmt.Sprintf("%d requests, %d writes with a result, %d with an unknown outcome, "+
		"%d reads served (%d of the past), %d events, %d states, %d rewrites, %d indexes thinned",
		len(h.calls), acknowledged, unknown, served, past, events, states, rewrites, h.thinned.Load())
}

// write is a change that a client has requested. It has several attempts only with an idempotency
// key.
type write struct {
	// identity matches the request with the log entries that it may cause; see identityOf.
	identity string
	// author is the name of its tokens, and session the id of the session that it uses, if any.
	author, session string
	// txn is the command of a write to keys, and nil for other writes.
	txn      *command.Txn
	attempts []*call
}

// identityOf returns a text that is equal for the command of a request and for its log entry.
// Values are unique, so most identities belong to one request.
func identityOf(m proto.Message, idempotencyKey, author string) string {
	if create, ok := m.(*command.SessionCreate); ok { // the node chooses the id
		m = &command.SessionCreate{
			Name:      create.Name,
			Ttl:       create.Ttl,
			LockDelay: create.LockDelay,
			Behavior:  create.Behavior,
		}
	}
	encoded, _ := proto.MarshalOptions{Deterministic: true}.Marshal(m)
	return fmt.Sprintf("%T %q %q %s", m, idempotencyKey, author, encoded)
}

func restoreIdentity(backupIndex uint64) string { return fmt.Sprint("restore ", backupIndex) }

// read is a read of one key, of a prefix, or of everything as a backup.
type read struct {
	*call
	// key is a prefix if list is set.
	key          string
	list, backup bool
	// changes makes a list return the newest changes instead of the keys.
	changes bool

	stale    bool
	maxStale time.Duration
	// at reads the past. after makes the read wait for a change after this index.
	at, after uint64
	// atTime reads the past by a time.
	atTime time.Time
}

func (r *read) request() request {
	path, query := "/kv/"+r.key, url.Values{}
	switch {
	case r.backup:
		path = "/snapshot"
	case r.changes:
		path, query = "/changes", url.Values{"prefix": {r.key}, "limit": {fmt.Sprint(changesLimit)}}
	case r.list:
		path, query = "/kv", url.Values{"prefix": {r.key}, "values": {"true"}}
	}
	if r.stale {
		query.Set("consistency", "stale")
	}
	if r.maxStale > 0 {
		query.Set("max_stale", r.maxStale.String())
	}
	if r.at > 0 {
		query.Set("at", fmt.Sprint(r.at))
	}
	if !r.atTime.IsZero() {
		query.Set("at", r.atTime.Format(time.RFC3339Nano))
	}
	if r.after > 0 {
		query.Set("index", fmt.Sprint(r.after))
		query.Set("wait", "1s")
	}
	return request{method: http.MethodGet, target: withQuery(path, query)}
}

func withQuery(path string, query url.Values) string {
	if len(query) == 0 {
		return path
	}
	return path + "?" + query.Encode()
}

// stream is one connection of a watcher, or one call of the Go client's Watch.
type stream struct {
	*call
	prefix string
	// The stream began after the index from, and claims to have sent all changes up to complete.
	from, complete uint64
	events         []event
	// ending is the code of the error that has ended the stream, if the node sent one.
	ending string
}

// event is a change in a stream.
type event struct {
	index    uint64
	deleted  bool
	last     bool // of its index
	entry    entry
	received time.Duration
}

// entry is a key in a response, or the result of an operation on it.
type entry struct {
	Key         string   `json:"key"`
	Value       string   `json:"value"`
	Flags       uint64   `json:"flags"`
	CreateIndex uint64   `json:"create_index"`
	ModifyIndex uint64   `json:"modify_index"`
	LockIndex   uint64   `json:"lock_index"`
	Session     string   `json:"session"`
	Time        wallTime `json:"time"`
	Author      string   `json:"author"`
	// Deleted is the result of the deletion of a key, and Count that of a prefix.
	Deleted bool   `json:"deleted"`
	Count   uint64 `json:"count"`
	AtLeast bool   `json:"at_least"`
}
