package snapshot

import (
	"bytes"
	"errors"
	"fmt"
	"io"
)

// ErrChain means that files which are each intact do not form a chain. It is wrapped with the
// files and the reason.
var ErrChain = errors.New("these backups do not fit together")

// CheckChain checks that headers, in order, are a full state and increments that each continue
// exactly the state of the previous file. names are for the error's text.
func CheckChain(headers []Header, names []string) error {
	if len(headers) == 0 {
		return fmt.Errorf("%w: no backup was given", ErrChain)
	}
	if h := headers[0]; h.Since != 0 {
		return fmt.Errorf("%w: %s is an increment since index %d: begin with a full backup",
			ErrChain, names[0], h.Since)
	}
	for i, h := range headers[1:] {
		before, name := headers[i], names[i+1]
		switch {
		case h.ClusterID != before.ClusterID:
			return fmt.Errorf("%w: %s belongs to cluster %q, but %s to cluster %q",
				ErrChain, name, h.ClusterID, names[i], before.ClusterID)
		case h.Since == 0:
			return fmt.Errorf("%w: %s is a full backup: only the first may be one", ErrChain, name)
		case h.Since != before.Index:
			return fmt.Errorf("%w: %s begins after index %d, but %s ends at %d",
				ErrChain, name, h.Since, names[i], before.Index)
		case h.SinceMarker != before.Marker:
			return fmt.Errorf("%w: %s does not continue %s: they are from different copies of cluster %q",
				ErrChain, name, names[i], h.ClusterID)
		}
	}
	return nil
}

// Merge presents a full state and the increments on top of it as one full state. The last
// source that has a key decides; deletions are left out. Increments without a full state merge
// into one increment, which keeps the deletions.
type Merge struct {
	sources []Source
	heads   []head
	header  Header
	// Outside of scope, the source number scoped replaces all earlier ones; see Header.Scope.
	scope  []byte
	scoped int
	err    error
}

// head is the current record of a source.
type head struct {
	record Record
	taken  bool // read the next one first
	ended  bool
}

// NewMerge merges sources, which must be a chain or a consecutive part of one.
func NewMerge(sources []Source) *Merge {
	m := &Merge{sources: sources, heads: make([]head, len(sources))}
	for i := range m.heads {
		m.heads[i].taken = true
		if scope := sources[i].Header().Scope; scope != "" {
			m.scope, m.scoped = []byte(scope), i
		}
	}
	m.header = sources[len(sources)-1].Header()
	first := sources[0].Header()
	m.header.Since, m.header.SinceMarker = first.Since, first.SinceMarker
	m.header.Scope = ""
	if first.Since > 0 {
		m.header.Scope = string(m.scope)
	}
	return m
}

// Header implements Source: it is the last source's header, with the start of the first one.
func (m *Merge) Header() Header { return m.header }

// Next implements Source.
func (m *Merge) Next() (Record, error) {
	for m.err == nil {
		r, source := m.next()
		switch {
		case m.err != nil:
		case source < 0:
			m.err = io.EOF
		case source < m.scoped && !bytes.HasPrefix(r.Key, m.scope):
		case !r.Deleted || m.header.Since > 0:
			return r, nil
		}
	}
	return Record{}, m.err
}

// next returns the newest record of the lowest key and its source; -1 if there is none left.
func (m *Merge) next() (Record, int) {
	best := -1
	for i := range m.heads {
		h := &m.heads[i]
		if h.taken && !h.ended {
			r, err := m.sources[i].Next()
			switch {
			case errors.Is(err, io.EOF):
				h.ended = true
			case err != nil:
				m.err = err
				return Record{}, -1
			}
			h.record = r
			h.taken = false
		}
		if h.ended {
			continue
		}
		// For equal keys the later source wins, because it is newer.
		if best < 0 || bytes.Compare(h.record.Key, m.heads[best].record.Key) <= 0 {
			best = i
		}
	}
	if best < 0 {
		return Record{}, -1
	}
	r := m.heads[best].record
	// Consume the key in every source, so that its older versions are skipped.
	for i := range m.heads {
		if h := &m.heads[i]; !h.ended && bytes.Equal(h.record.Key, r.Key) {
			h.taken = true
		}
	}
	return r, best
}
