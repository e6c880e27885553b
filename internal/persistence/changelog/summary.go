package changelog

import (
	"bytes"
	"encoding/binary"
	"maps"
	"math"
	"slices"
	"sort"

	"github.com/neogan74/konsul/internal/persistence/keys"
)

// summary describes a segment, so that the log can plan a rewrite and refuse a read without reading
// any changes.
type summary struct {
	// losses does not change once the segment is in the log's list.
	losses losses
	// usage and load, the last value of builder.load, are set when the segment is sealed.
	usage usage
	load  int
	// omitted is the sum of Change.Omitted.
	omitted int64
	// quietSize estimates the disk space of the quiet changes in a sealed segment, in bytes.
	quietSize int64
}

func (s *segment) measureQuiet() { s.quietSize = usageOf([]*segment{s}, Kind.IsQuiet).total() }

// losses says which changes a segment lacks.
type losses struct {
	// limit is the lowest limit of the log for which the segment was thinned, in bytes; 0 = never.
	limit int64
	// lastQuiet is the index of the last omitted change that was Fresh or Settled; 0 = none.
	// lastQuietPath is the path of its group.
	lastQuiet     uint64
	lastQuietPath string
	// omissions cover the keys of all omitted changes. They are sorted, and do not overlap.
	omissions []omission
}

// thinned reports whether the segment has only the annotations that its changes need.
func (l *losses) thinned() bool { return l.limit > 0 }

// addQuiet records the loss of a quiet change from the group with a path.
func (l *losses) addQuiet(index uint64, path string) {
	if index > l.lastQuiet {
		l.lastQuiet, l.lastQuietPath = index, path
	}
}

// omission is a range of keys that may lack changes up to an index. The state machine has the same
// need for a bounded list that may cover too much.
type omission = keys.Deletion

// lastOmitted returns the highest index of the omissions from f.From to f.To; 0 if there are none.
func (l *losses) lastOmitted(f Filter) (index uint64) {
	first := sort.Search(len(l.omissions), func(i int) bool { return bytes.Compare(l.omissions[i].End(), f.From) > 0 })
	for _, o := range l.omissions[first:] {
		if f.endsBefore(o.From) {
			break
		}
		index = max(index, o.Index)
	}
	return index
}

// losses returns those of the segment that affect the part.
func (p *part) losses() losses {
	all := p.segment.losses
	own := losses{limit: all.limit, lastQuiet: p.clamp(all.lastQuiet), lastQuietPath: all.lastQuietPath}
	for _, o := range all.omissions {
		o.Index = p.clamp(o.Index)
		if o.Index > 0 {
			own.omissions = append(own.omissions, o)
		}
	}
	return own
}

// joinOverlapping sorts omissions, and joins those that overlap.
func joinOverlapping(list []omission) (joined []omission) {
	slices.SortFunc(list, func(a, b omission) int { return bytes.Compare(a.From, b.From) })
	for _, o := range list {
		if len(joined) == 0 || bytes.Compare(joined[len(joined)-1].End(), o.From) <= 0 {
			joined = append(joined, o)
			continue
		}
		last := &joined[len(joined)-1]
		last.Index = max(last.Index, o.Index)
		if bytes.Compare(o.End(), last.End()) > 0 {
			last.To = o.End()
		}
	}
	return joined
}

func appendLosses(b []byte, l losses) []byte {
	b = binary.AppendUvarint(b, uint64(l.limit))
	b = binary.AppendUvarint(b, l.lastQuiet)
	b = appendBytes(b, []byte(l.lastQuietPath))
	b = binary.AppendUvarint(b, uint64(len(l.omissions)))
	for _, o := range l.omissions {
		b = appendBytes(b, o.From)
		b = appendBytes(b, o.To)
		b = binary.AppendUvarint(b, o.Index)
	}
	return b
}

func (d *decoder) losses() losses {
	l := losses{limit: int64(d.number()), lastQuiet: d.number(), lastQuietPath: string(d.bytes())}
	for n := d.number(); n > 0 && d.err == nil; n-- {
		l.omissions = append(l.omissions, omission{From: d.bytes(), To: d.bytes(), Index: d.number()})
	}
	return l
}

// omittedGroup is the entry that has summary.omitted among the stored groups, unless that is 0.
var omittedGroup = group{kind: math.MaxInt8} // the highest varint of one byte

func appendSummary(b []byte, s summary) []byte {
	b = appendLosses(b, s.losses)
	b = binary.AppendUvarint(b, uint64(s.load))
	for _, g := range slices.SortedFunc(maps.Keys(s.usage), group.compare) {
		b = appendGroup(b, g, s.usage[g])
	}
	if s.omitted > 0 {
		b = appendGroup(b, omittedGroup, s.omitted)
	}
	return b
}

func appendGroup(b []byte, g group, size int64) []byte {
	b = appendBytes(b, []byte(g.path))
	b = append(b, byte(g.kind), g.size)
	b = appendBool(b, g.merged)
	return binary.AppendUvarint(b, uint64(size))
}

// readSummary sets the summary of a sealed segment from its file.
func (s *segment) readSummary() error {
	block, _, err := s.readBlock(summaryBlock)
	if err != nil {
		return err
	}
	d := decoder{rest: block}
	s.summary = summary{losses: d.losses(), load: int(d.number()), usage: usage{}}
	for len(d.rest) > 0 {
		g := group{path: string(d.bytes()), kind: Kind(d.number()), size: uint8(d.number()), merged: d.bool()}
		s.usage[g] = int64(d.number())
	}
	s.omitted = s.usage[omittedGroup]
	delete(s.usage, omittedGroup)
	s.measureQuiet()
	return d.err
}
