package sse

import (
	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/internal/kvjson"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/jsonwire"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/service/admission"
)

// pageMemory is the usual memory of a page of a state, in bytes: the buffer of the response, and
// the keys that wait for it.
const pageMemory = 4 * api.ChunkSize

// state sends the event "reset", a "put" for each key, and "synced".
//
// The first event replaces the client's id with one that continues nothing. So a client that loses
// the connection within the state gets a new one, and need not keep its previous copy and id.
func (s *stream) state(about wire.WatchState) error {
	s.append("id: 0\nevent: reset\ndata: ")
	s.r.Out = jsonwire.Append(s.r.Out, about)
	s.append("\n\n")
	after, err := s.page(nil)
	for err == nil && after != nil {
		after, err = s.page(after)
	}
	if err != nil {
		return err
	}
	s.id(about.Index)
	s.append("event: synced\ndata: ")
	s.r.Out = jsonwire.AppendUintField(s.r.Out, `{"index":`, about.Index)
	s.append(`,"last":true}` + "\n\n")
	return nil
}

// page sends the next keys of a state. It first waits for memory, because a restore makes thousands
// of watches start over at once.
func (s *stream) page(after []byte) (next []byte, err error) {
	if err := s.r.Ticket().Take(admission.Planned, pageMemory); err != nil {
		return nil, err
	}
	return s.w.ReadState(after, s.stateEntry)
}

func (s *stream) stateEntry(key []byte, entry *record.KV) error {
	s.append("event: put\ndata: ")
	if err := kvjson.Entry(s.r, key, entry, s.r.Push); err != nil {
		return err
	}
	s.append("\n\n")
	if err := s.r.Push(); err != nil {
		return err
	}
	if len(s.r.Out) == 0 { // the client may have taken long to read
		return s.w.Recheck()
	}
	return nil
}
