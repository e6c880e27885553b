package sim

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"iter"
	"math"
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/clock/sleep"
)

// deadAfter is the silence after which a client gives a watch up, as
// docs/http-keys.md advises.
const deadAfter = 5 * time.Second

// watcher follows a prefix by the rules of docs/http-keys.md. It leaves a node only if
// the node ends the stream or is silent, so it stays behind on a node that sends only comments.
type watcher struct {
	*client
	prefix string
	// until, if not 0, ends a stream at this position.
	until uint64
	// position is the index up to which the watcher has all changes.
	position atomic.Uint64
	// changed is the index of the last complete change.
	changed atomic.Uint64
}

func (w *watcher) watch() {
	hasState := false
	for sleep.For(w.run.ctx, upTo(w.rand, 300*time.Millisecond)) == nil {
		if hasState {
			ending := w.stream(w.nextNode())
			switch ending {
			case "reset":
				hasState = false
			case "compacted":
				hasState = w.rand.IntN(2) == 0 // another node may have the history
			}
			continue
		}
		list := w.read(w.nextNode(), &read{key: w.prefix, list: true})
		if list.status == http.StatusOK {
			w.position.Store(list.index)
			hasState = true
		}
	}
}

// nextNode returns a random node. While the run waits for clients it returns a healed member,
// because they could otherwise choose silent or removed nodes until the time is over.
func (c *client) nextNode() *member {
	if serving := c.run.serving.Load(); serving != nil {
		return pick(c.rand, *serving...)
	}
	return c.anyNode()
}

// streamLength returns the number of bytes after which a connection breaks. Faults rarely cut a
// stream within an index, because a node sends small indexes in one piece. Nothing is cut while the
// run waits for clients, because a large index could otherwise be cut until the time is over.
func (c *client) streamLength() int64 {
	if c.rand.IntN(4) == 0 || c.run.serving.Load() != nil {
		return math.MaxInt64
	}
	return c.rand.Int64N(8 << 10)
}

// stream resumes the watch at a node. It returns the code of the error that has ended it, if any.
func (w *watcher) stream(m *member) string {
	ctx, cancel := context.WithCancel(w.run.ctx)
	defer cancel()
	silence := time.AfterFunc(deadAfter, cancel)
	defer silence.Stop()

	from := w.position.Load()
	target := fmt.Sprintf("/watch?prefix=%s&from=%d", w.prefix, from)
	c, body := w.run.open(ctx, m, request{method: http.MethodGet, target: target})
	s := &stream{call: c, prefix: w.prefix, from: from, complete: from}
	if body != nil {
		defer body.Close()
		if c.status == http.StatusOK {
			w.readEvents(s, io.LimitReader(body, w.streamLength()), silence)
		} else {
			c.readBody(body)
			s.ending = c.failure.Code
		}
	}
	w.run.finish(c)
	w.run.history.addStream(s)
	return s.ending
}

// readEvents reads server-sent events until the stream ends.
func (w *watcher) readEvents(s *stream, body io.Reader, silence *time.Timer) {
	for fields := range serverSentEvents(body, silence) {
		s.receive(fields, w.run.now())
		w.position.Store(s.complete)
		if fields["event"] != "" && fields["id"] != "" {
			w.changed.Store(s.complete)
		}
		if w.until != 0 && s.complete >= w.until {
			return
		}
	}
}

// serverSentEvents yields the fields of each complete event or comment. Each line resets silence.
func serverSentEvents(body io.Reader, silence *time.Timer) iter.Seq[map[string]string] {
	return func(yield func(map[string]string) bool) {
		fields := map[string]string{}
		lines := bufio.NewScanner(body)
		lines.Buffer(nil, 2*command.MaxValueLen)
		for lines.Scan() {
			silence.Reset(deadAfter)
			if name, value, found := strings.Cut(lines.Text(), ": "); found {
				fields[name] = value
			}
			if lines.Text() != "" {
				continue
			}
			if !yield(fields) {
				return
			}
			clear(fields)
		}
	}
}

// receive takes the fields of one event or comment.
func (s *stream) receive(fields map[string]string, now time.Duration) {
	id, _ := strconv.ParseUint(fields["id"], 10, 64)
	data := []byte(fields["data"])
	switch kind := fields["event"]; kind {
	case "put", "delete":
		e := event{deleted: kind == "delete", received: now}
		_ = json.Unmarshal(data, &e.entry) // the checker reports an empty entry
		e.index = e.entry.ModifyIndex
		e.last = strings.HasSuffix(fields["data"], `,"last":true}`)
		s.events = append(s.events, e)
	case "error":
		var failure wire.Error
		_ = json.Unmarshal(data, &failure)
		s.ending = failure.Code
	}
	// Like an EventSource, the watcher resumes from the last id, whichever event had it.
	if id != 0 {
		s.complete = id
	}
}
