package sse

import (
	"github.com/neogan74/konsul/api/internal/kvjson"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/jsonwire"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/service/apierror"
)

// state sends the event "reset", a "put" for each key, and "synced".
//
// The first event replaces the client's id with one that continues nothing. So a client that loses
// the connection within the state gets a new one, and need not keep its previous copy and id.
func (s *stream) state(about wire.WatchState) error {
	s.append("id: 0\nevent: reset\ndata: ")
	s.r.Out = jsonwire.Append(s.r.Out, about)
	s.append("\n\n")
	if err := s.stateKeys(); err != nil {
		return err
	}
	s.id(about.Index)
	s.append("event: synced\ndata: ")
	s.r.Out = jsonwire.Append(s.r.Out, struct {
		Index uint64 `json:"index"`
		Last  bool   `json:"last"`
	}{about.Index, true})
	s.append("\n\n")
	return nil
}

// stateKeys sends the keys of a state. It keeps no memory between two pages, each of which may wait
// for its own.
func (s *stream) stateKeys() (err error) {
	var after []byte
	for {
		after, err = s.w.ReadState(after, s.stateEntry)
		if err != nil || after == nil {
			return err
		}
		if s.r.Flush() != nil {
			return apierror.ErrClientGone
		}
	}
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
