package kvjson

import (
	"sync"
	"unicode/utf8"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/internal/jsonwire"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// piece is how much of a value is written at a time, in bytes; base64 needs it to
// be a multiple of three.
const piece = 24 << 10

// cutPiece returns the length of the next piece of b, which is not empty.
func cutPiece(b []byte, coded bool) int {
	n := min(piece, len(b))
	for !coded && n < len(b) && !utf8.RuneStart(b[n]) {
		n--
	}
	return n
}

// appendPiece appends the JSON of a piece, without quotes.
func appendPiece(dst, b []byte, coded bool) []byte {
	start := len(dst)
	if coded {
		dst = jsonwire.AppendBase64(dst, b)
	} else {
		dst = jsonwire.AppendString(dst, b)
	}
	inner := dst[start+1 : len(dst)-1]
	return append(dst[:start], inner...)
}

// Pieces has the JSON of the most recent pieces. All watches of a key get the same event and send
// it at about the same time, so each piece is encoded only once. A slow watch whose piece is gone
// encodes it again, so slow watches take no memory. The zero value is ready for use.
type Pieces struct {
	mu     sync.Mutex
	pieces map[*byte]*sharedPiece // by the first byte of the value's piece, which cannot change
	recent [64]*byte              // the keys of pieces; the oldest is at next
	next   int
}

type sharedPiece struct {
	once  sync.Once
	text  []byte
	size  int // of the value's piece
	coded bool
}

// Entry is like the function Entry, for a response that has begun. The record must never change.
func (s *Pieces) Entry(r *api.Request, key []byte, kv *record.KV) error {
	return entry(r, key, kv, s, nil)
}

// text sends r.Out and the pieces of a value, and reports whether they are in base64.
func (s *Pieces) text(r *api.Request, b []byte) (coded bool, err error) {
	r.Out = append(r.Out, '"')
	if err := r.WriteOut(); err != nil {
		return false, err
	}
	for p := s.first(b); ; p = s.after(b, p.coded) {
		if _, err := r.Write(p.text); err != nil {
			return p.coded, err
		}
		b = b[p.size:]
		if len(b) == 0 {
			r.Out = append(r.Out, '"')
			return p.coded, nil
		}
	}
}

// first returns the first piece of a value, which says whether the value needs base64.
func (s *Pieces) first(value []byte) *sharedPiece {
	return s.get(value, func() bool { return !utf8.Valid(value) })
}

// after returns the piece that rest begins with.
func (s *Pieces) after(rest []byte, coded bool) *sharedPiece {
	return s.get(rest, func() bool { return coded })
}

func (s *Pieces) get(b []byte, coded func() bool) *sharedPiece {
	p := s.slot(&b[0])
	p.once.Do(func() {
		p.coded = coded()
		p.size = cutPiece(b, p.coded)
		p.text = appendPiece(make([]byte, 0, p.size+p.size/2), b[:p.size], p.coded)
	})
	return p
}

func (s *Pieces) slot(key *byte) *sharedPiece {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.pieces == nil {
		s.pieces = make(map[*byte]*sharedPiece)
	}
	p := s.pieces[key]
	if p == nil {
		p = new(sharedPiece)
		delete(s.pieces, s.recent[s.next])
		s.pieces[key] = p
		s.recent[s.next] = key
		s.next = (s.next + 1) % len(s.recent)
	}
	return p
}
