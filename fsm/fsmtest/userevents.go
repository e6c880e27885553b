package fsmtest

import (
	"fmt"
	"slices"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// userEvent makes an event. All have one name, because the model lacks the shares of names.
func (g *Generator) userEvent() *command.UserEvent {
	e := &command.UserEvent{Id: fmt.Sprint("e", g.variants.IntN(100)), Name: "deploy", Payload: []byte("v2")}
	if g.variants.IntN(3) == 0 {
		return e
	}
	e.NodeFilter = "n"
	e.ServiceFilter = "web"
	e.TagFilter = "t"
	for range g.variants.IntN(4) {
		e.Recipients = append(e.Recipients, g.variants.Uint64())
	}
	slices.Sort(e.Recipients)
	return e
}

func (m *Model) userEvent(e *command.UserEvent) {
	m.Registry.Events = append(m.Registry.Events, &record.UserEvent{
		Id: e.Id, Name: e.Name, Payload: e.Payload, Seq: uint64(len(m.Registry.Events) + 1), Index: m.Index,
		NodeFilter: e.NodeFilter, ServiceFilter: e.ServiceFilter, TagFilter: e.TagFilter, Recipients: e.Recipients,
	})
}

// dumpUserEvents lists the events that the state keeps, without their slots.
func (m *Model) dumpUserEvents() (lines []string) {
	all := m.Registry.Events
	for _, e := range all[max(len(all)-command.MaxUserEvents, 0):] {
		lines = append(lines, dumpMessage("evt:", e))
	}
	return lines
}
