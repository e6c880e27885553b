package sim

import (
	"context"
	"encoding/json"
	"io"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/neogan74/konsul/client/wire"
)

// eventSource copies a prefix with the smallest handler that the documents promise to be correct.
// It applies each event at once, shows its keys after a last event, and repeats one request with
// the last id. Unlike the Go client, it drops nothing when a connection breaks.
type eventSource struct {
	*follower
	keys   map[string]entry
	lastID string
	shown  *prefixStates
}

// followEvents records the states that an eventSource shows until the run ends.
func (f *follower) followEvents() {
	s := &eventSource{
		follower: f,
		keys:     map[string]entry{},
		shown:    &prefixStates{call: f.begin("EventSource"), prefix: f.prefix},
	}
	f.repeat(s.connect)
	s.shown.err = f.run.ctx.Err()
	s.shown.received = f.run.now()
	add(&f.run.history, &f.run.history.states, s.shown)
}

// connect reads one stream.
func (s *eventSource) connect() {
	ctx, cancel := context.WithCancel(s.run.ctx)
	defer cancel()
	silence := time.AfterFunc(deadAfter, cancel)
	defer silence.Stop()

	req := request{method: http.MethodGet, target: "/watch?state=true&prefix=" + s.prefix, lastEventID: s.lastID}
	c, body := s.run.open(ctx, s.nextNode(), req)
	defer s.run.finish(c)
	if body == nil {
		return
	}
	defer body.Close()
	if c.status != http.StatusOK {
		c.readBody(body)
		s.checkEnding(c, c.failure.Code)
		return
	}
	for fields := range serverSentEvents(io.LimitReader(body, s.streamLength()), silence) {
		s.receive(c, fields)
	}
}

func (s *eventSource) receive(c *call, fields map[string]string) {
	var data struct {
		entry
		Index uint64 `json:"index"`
		Last  bool   `json:"last"`
	}
	_ = json.Unmarshal([]byte(fields["data"]), &data) // the checker reports a wrong state
	switch fields["event"] {
	case "reset":
		clear(s.keys)
		s.shown.starts = append(s.shown.starts, &call{
			request: c.request,
			node:    c.node,
			sent:    c.sent,
			status:  c.status,
			index:   data.Index,
		})
	case "put":
		s.keys[data.Key] = data.entry
	case "delete":
		delete(s.keys, data.Key)
	case "error":
		var failure wire.Error
		_ = json.Unmarshal([]byte(fields["data"]), &failure)
		s.checkEnding(c, failure.Code)
	}
	if id, given := fields["id"]; given {
		s.lastID = id
	}
	if data.Last {
		s.show(max(data.Index, data.ModifyIndex))
	}
}

func (s *eventSource) show(index uint64) {
	state := prefixState{index: index}
	for _, key := range slices.Sorted(maps.Keys(s.keys)) {
		state.entries = append(state.entries, s.keys[key])
	}
	s.shown.states = append(s.shown.states, state)
	s.position.Store(index)
}

// checkEnding reports an error instead of which the node must send a new state.
func (s *eventSource) checkEnding(c *call, code string) {
	if code == "compacted" || code == "reset" {
		s.run.t.Errorf("seed %d: a watch with a state has ended with %s: %v", s.run.Seed, code, c)
	}
}
