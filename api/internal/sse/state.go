package sse

import (
	"bytes"
	"errors"
	"math/bits"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/internal/kvjson"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/jsonwire"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/service/admission"
	"github.com/neogan74/konsul/service/apierror"
)

// pageMemory is the usual memory of a page of a state, in bytes: the buffer of the response, and
// the keys that wait for it.
const pageMemory = 4 * api.ChunkSize

// errNeedsMemory ends a page of a state early. It never reaches a client.
var errNeedsMemory = apierror.New("too_large", "the state needs more memory")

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

// stateKeys sends the keys of a state. It waits for their memory, because a restore makes thousands
// of watches start over at once. At a key that needs more, it drops the page, so that it keeps no
// value while it waits, and then continues at that key.
func (s *stream) stateKeys() error {
	var after []byte // the last key that was sent
	var reserved, needed int
	visit := func(key []byte, entry *record.KV) error {
		needed = s.memoryFor(len(key) + len(entry.GetValue()))
		if needed > reserved {
			return errNeedsMemory
		}
		after = append(after[:0], key...)
		return s.stateEntry(key, entry)
	}
	for {
		next, err := s.w.ReadState(bytes.Clone(after), visit)
		switch {
		case errors.Is(err, errNeedsMemory):
			if err := s.reserve(needed); err != nil {
				return err
			}
			reserved = needed
		case err != nil || next == nil:
			return err
		}
	}
}

// memoryFor returns the bytes that the state needs to send an entry of this size. A small state
// needs none, like any small response, so that large ones cannot block it.
func (s *stream) memoryFor(size int) int {
	switch {
	case len(s.r.Out)+size <= admission.SmallSize:
		return 0
	case size <= api.ChunkSize:
		return pageMemory
	}
	return pageMemory + 1<<bits.Len(uint(size)) // rounded up, so that a state waits only a few times
}

// reserve replaces the memory of the stream with n bytes. It releases the old memory first, because
// the streams could otherwise all wait for each other.
func (s *stream) reserve(n int) error {
	s.r.Ticket().ReleaseBuffers()
	if len(s.r.Out) > admission.SmallSize && s.r.Flush() != nil {
		return apierror.ErrClientGone
	}
	return s.r.Ticket().Take(admission.Planned, n)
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
