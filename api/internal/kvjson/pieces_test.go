package kvjson

import (
	"bytes"
	"sync"
	"testing"
)

// Watches that send the same event at the same time share its JSON.
func TestWatchesShareTheJSONOfAValue(t *testing.T) {
	s := new(Pieces)
	value := bytes.Repeat([]byte("value"), 100<<10)
	const watches = 50
	var all [watches][]*sharedPiece
	var group sync.WaitGroup
	for w := range watches {
		group.Go(func() {
			p := s.first(value)
			all[w] = append(all[w], p)
			for rest := value[p.size:]; len(rest) > 0; rest = rest[p.size:] {
				p = s.after(rest, p.coded)
				all[w] = append(all[w], p)
			}
		})
	}
	group.Wait()
	var text []byte
	for i, p := range all[0] {
		text = append(text, p.text...)
		for w := range watches {
			if all[w][i] != p {
				t.Fatalf("watch %d has its own piece %d", w, i)
			}
		}
	}
	if !bytes.Equal(text, value) {
		t.Errorf("%d bytes, want %d", len(text), len(value))
	}
	for range 10 { // memory is bounded: new pieces replace old ones
		s.first(bytes.Clone(value[:piece]))
	}
	if len(s.pieces) > len(s.recent) {
		t.Errorf("%d pieces are held", len(s.pieces))
	}
}
