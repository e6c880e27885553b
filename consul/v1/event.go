package v1

import (
	"encoding/binary"
	"time"
	"uuid"

	"github.com/neogan74/konsul/consul/catalog"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// userEvent is an event in responses.
type userEvent struct {
	ID, Name                             string
	Payload                              []byte
	NodeFilter, ServiceFilter, TagFilter string

	Version int
	LTime   uint64
}

func userEventOf(e *record.UserEvent) userEvent {
	return userEvent{e.Id, e.Name, e.Payload, e.NodeFilter, e.ServiceFilter, e.TagFilter, 1, e.Seq}
}

// eventFire is PUT /v1/event/fire/{event}.
func (c serverCall) eventFire() error {
	name := c.Param("event")
	payload, err := c.body("Payload", catalog.MaxEventPayload)
	if err != nil {
		return err
	}
	e := &record.UserEvent{
		Name: name, Payload: append([]byte(nil), payload...), // null in the response if it is empty
		NodeFilter: c.query.Get("node"), ServiceFilter: c.query.Get("service"), TagFilter: c.query.Get("tag"),
	}
	for _, filter := range [...]string{e.NodeFilter, e.ServiceFilter, e.TagFilter} {
		if len(filter) > catalog.MaxEventFilter || spendOnRegexp(filter, maxRegexps) < 0 {
			return refuse("Invalid filter of the event: it is too long or too complex; " +
				"fire several events with simpler ones")
		}
	}
	if err := c.ops.FireEvent(c.Context(), c.Caller(), e); err != nil {
		return err
	}
	return c.reply(userEventOf(e))
}

// eventList is GET /v1/event/list. Clients compute the index of this endpoint from the id of the
// newest event. A blocking query waits until the computed value differs.
func (c serverCall) eventList() error {
	wait := c.read.Wait
	last := c.read.After
	end := time.Now().Add(wait)
	c.read.Wait = 0
	c.read.After = 0
	for {
		all, at, err := c.ops.Events(c.Context(), c.Caller(), c.read)
		if err != nil {
			return err
		}
		events, index := c.shownEvents(all)
		left := time.Until(end)
		if wait == 0 || index != last || left <= 0 {
			c.describe(index)
			return c.reply(events)
		}
		c.read.Wait = left
		c.read.After = at
	}
}

// shownEvents returns the events that the request asks for, and the index of the newest one.
func (c serverCall) shownEvents(all []*record.UserEvent) (events []userEvent, index uint64) {
	events = []userEvent{}
	index = 1
	for _, e := range all {
		// Rules match the exact name, so another spelling must not reach the same watchers.
		if name := c.query.Get("name"); name != "" && name != e.Name {
			continue
		}
		events = append(events, userEventOf(e))
		index = eventIndex(e.Id)
	}
	return events, index
}

// eventIndex returns the index that clients compute from the id of an event.
func eventIndex(id string) uint64 {
	b, err := uuid.Parse(id)
	if err != nil {
		return 1
	}
	return max(binary.BigEndian.Uint64(b[:8])^binary.BigEndian.Uint64(b[8:]), 1)
}
