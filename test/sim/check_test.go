package sim

import (
	"fmt"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/failpoint"
)

// example is a correct history: two puts of one key, a read after them, and a watch of both. The
// put with index N is sent at second N.
type example struct {
	journal []Applied
	history
}

func newExample(t *testing.T) *example {
	t.Helper()
	e := new(example)
	e.states = []*prefixStates{{call: exchange(0, 0, "")}}
	watch := &stream{call: exchange(0, 0, ""), complete: 2}
	for index := uint64(1); index <= 2; index++ {
		value, at := fmt.Sprint("v", index), time.Duration(index)*time.Second
		txn := &command.Txn{Then: []*command.Op{{Kind: command.Op_SET, Key: []byte("k"), Value: []byte(value)}}}
		data, err := command.Encode(&command.Header{Operator: true}, command.Type_TYPE_TXN, txn)
		require.NoError(t, err)
		e.journal = append(e.journal, Applied{
			failpoint.Entry{Index: index, Data: data, Stamp: command.Stamp{Cluster: int64(at)}.Encode()},
			"n1",
		})
		put := exchange(at, index, fmt.Sprintf(`{"key":"k","create_index":1,"modify_index":%d}`, index))
		e.writes = append(e.writes, &write{identity: identityOf(txn, "", ""), txn: txn, attempts: []*call{put}})
		written := entry{Key: "k", Value: value, CreateIndex: 1, ModifyIndex: index}
		watch.events = append(watch.events, event{index: index, last: true, entry: written, received: put.received})
		e.states[0].states = append(e.states[0].states, prefixState{index, []entry{written}})
		e.addCall(put)
	}
	e.addRead(&read{call: exchange(3*time.Second, 2, secondValue), key: "k"})
	e.addCall(e.reads[0].call)
	e.addStream(watch)
	return e
}

const (
	firstValue  = `{"key":"k","value":"v1","create_index":1,"modify_index":1}`
	secondValue = `{"key":"k","value":"v2","create_index":1,"modify_index":2}`
)

// exchange returns a successful call that takes 100 ms.
func exchange(sent time.Duration, index uint64, body string) *call {
	return &call{
		sent:     sent,
		received: sent + 100*time.Millisecond,
		status:   http.StatusOK,
		index:    index,
		body:     []byte(body),
	}
}

func (e *example) secondPut() *call { return e.writes[1].attempts[0] }

func fail(c *call, status int, code string) {
	c.status, c.index, c.failure = status, 0, wire.Error{Code: code}
}

func (e *example) readFirstValue(stale bool, maxStale time.Duration) {
	r := e.reads[0]
	r.index, r.body, r.stale, r.maxStale = 1, []byte(firstValue), stale, maxStale
}

func TestTheCheckerJudges(t *testing.T) {
	for _, c := range []struct {
		name   string
		change func(*example)
		want   string // "" = the history is correct
	}{
		{"a correct history", func(*example) {}, ""},
		{"an unknown outcome that was applied", func(e *example) { fail(e.secondPut(), 504, "outcome_unknown") }, ""},
		{"a stale read that may be stale", func(e *example) { e.readFirstValue(true, 0) }, ""},
		{"a stale read within its bound", func(e *example) { e.readFirstValue(true, time.Second) }, ""},
		{"a watch that is behind", func(e *example) {
			e.streams[0].events = e.streams[0].events[:1]
			e.streams[0].complete = 1
		}, ""},

		{"a lost write", func(e *example) { e.journal = e.journal[:1] }, "not in the log at index 2"},
		{
			"a refused write that was applied", func(e *example) { fail(e.secondPut(), 503, "no_leader") },
			"refused is applied",
		},
		{"a write that was applied twice", func(e *example) {
			again := e.journal[1]
			again.Index = 3
			e.journal = append(e.journal, again)
		}, "more often than it was sent"},
		{"an entry without a request", func(e *example) { e.writes = e.writes[:1] }, "no client has sent entry 2"},
		{"two entries at one index", func(e *example) {
			other := e.journal[0]
			other.Index = 2
			e.journal = append(e.journal, other)
		}, "different entries at index 2"},
		{
			"a write with an old index", func(e *example) { e.secondPut().sent = 4 * time.Second },
			"a write has index 2, but began after",
		},
		{
			"a wrong result", func(e *example) { e.secondPut().body = []byte(`{"create_index":2,"modify_index":2}`) },
			"result differs",
		},
		{"a wrong refusal", func(e *example) {
			e.secondPut().status = 409
			e.secondPut().failure.Code = "exists"
		}, "result differs"},
		{"an internal error", func(e *example) { fail(e.reads[0].call, 500, "internal") }, "no such error"},
		{
			"a fast clock",
			func(e *example) { e.journal[1].Stamp = command.Stamp{Cluster: int64(3 * time.Second)}.Encode() },
			"TTLs end early",
		},
		{"a stale linearizable read", func(e *example) { e.readFirstValue(false, 0) }, "a read is stale"},
		{
			"a stale read beyond its bound", func(e *example) { e.readFirstValue(true, 500*time.Millisecond) },
			"a read is stale",
		},
		{"a wrong value", func(e *example) { e.reads[0].body = []byte(firstValue) }, "a read differs"},
		{"a wrong author", func(e *example) { e.streams[0].events[1].entry.Author = "eve" }, "a watch differs"},
		{"a time that selects too little", func(e *example) {
			e.readFirstValue(false, 0)
			e.reads[0].atTime = time.UnixMicro(1)
		}, "misses the earlier change"},
		{
			"a time that selects too much", func(e *example) { e.reads[0].atTime = time.UnixMicro(-1) },
			"has the later change",
		},
		{"a missing key", func(e *example) {
			e.reads[0].status = 404
			e.reads[0].failure.Code = "key_not_found"
		}, "a read differs"},
		{"a missing event", func(e *example) { e.streams[0].events = e.streams[0].events[1:] }, "a watch differs"},
		{"a missing last event", func(e *example) { e.streams[0].events = e.streams[0].events[:1] }, "a watch differs"},
		{
			"a repeated event",
			func(e *example) { e.streams[0].events = append(e.streams[0].events, e.streams[0].events[1]) },
			"a watch differs",
		},
		{"a last event without its mark", func(e *example) { e.streams[0].events[1].last = false }, "a watch differs"},
		{
			"an incomplete state", func(e *example) { e.states[0].states[1].entries = nil },
			"the copy of a prefix differs",
		},
		{"an older state", func(e *example) { slices.Reverse(e.states[0].states) }, "has gone back"},
		{"a reset without a restore", func(e *example) { e.streams[0].ending = "reset" }, "there is no restore"},
	} {
		t.Run(c.name, func(t *testing.T) {
			e := newExample(t)
			c.change(e)
			problems := check(e.journal, &e.history)
			if c.want == "" {
				require.Empty(t, problems)
				return
			}
			require.Contains(t, fmt.Sprint(problems), c.want)
		})
	}
}
