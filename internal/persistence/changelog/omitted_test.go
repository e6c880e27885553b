package changelog

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
)

// newOmittingModel returns a model in which the changes above an index omit bytes.
func newOmittingModel(entries, above uint64) *model {
	m := newModel(1, entries, 40)
	for i := range m.changes {
		if c := &m.changes[i]; c.Index > above && c.After != nil {
			c.Omitted, c.Last = 600+i, i%2 == 0
		}
	}
	return m
}

// requireFormats checks the format of each change block, and that both formats occur.
func (n *node) requireFormats() {
	n.t.Helper()
	found := map[byte]bool{}
	for _, s := range n.segments() {
		blocks, err := s.changeBlocks(Filter{})
		require.NoError(n.t, err)
		for _, b := range blocks {
			changes, err := s.changes(b.offset, true)
			require.NoError(n.t, err)
			want := byte(blockFormat)
			for _, c := range changes {
				if c.Omitted > 0 {
					want = omittingBlockFormat
				}
			}
			require.Equal(n.t, want, s.data[b.offset+8])
			found[want] = true
		}
	}
	require.Len(n.t, found, 2)
}

func TestOnlyBlocksWithOmittedValuesHaveTheirFormat(t *testing.T) {
	m := newOmittingModel(200, 100)
	source, copied := newNode(t, m, 3000, Options{}), newNode(t, m, 3000, Options{})
	source.apply(0, m.last)
	require.NoError(t, source.finishActive())
	formats := map[byte]bool{}
	require.NoError(t, copied.fill(func(request []byte) ([]byte, error) {
		response, err := source.fetcher()(request)
		require.NoError(t, err)
		d := decoder{rest: request}
		_, to := d.position(), d.position()
		require.True(t, response[8] == blockFormat || After(100).less(to))
		formats[response[8]] = true
		return response, nil
	}))
	require.Len(t, formats, 2)
	for _, n := range []*node{source, copied} {
		n.requireFormats()
		require.NoError(t, n.compare(0, m.last, Filter{}))
	}
}

// These are the bytes that a node with format 6 of the Raft log writes and reads.
func TestAChangeWithoutAnOmittedValueKeepsItsEncoding(t *testing.T) {
	c := Change{
		Position: Position{7, 1}, Key: []byte("k"), Before: []byte("b"), After: []byte("a"), Since: 5, Number: 2,
		Last: true, Class: Class{Kind: Fresh, Evidence: []byte("e"), Author: "w", Folder: 3},
	}
	require.Equal(t, "\x07\x01\x01k\x01b\x01a\x05\x02\x01\x02\x01e\x01w\x03", string(appendChange(nil, &c)))
	s := summary{load: 9, usage: usage{group{path: "w/", kind: Fresh, size: 1}: 4}}
	require.Equal(t, "\x00\x00\x00\x00\x09\x02w/\x02\x01\x00\x04", string(appendSummary(nil, s)))
}

func TestOmittedBytesOutlastARestart(t *testing.T) {
	m := newOmittingModel(100, 0)
	n := newNode(t, m, 1<<20, Options{Dir: t.TempDir()})
	n.apply(0, m.last)
	require.NoError(t, n.Sync())
	var want int64
	for _, c := range m.changes {
		want += int64(c.Omitted)
	}
	for range 2 { // the segment is open, and then sealed
		n.crash()
		require.Equal(t, want, n.segments()[0].omitted)
		require.NotContains(t, n.segments()[0].usage, omittedGroup)
	}
}

func TestOmittedValuesEndASegment(t *testing.T) {
	m := newOmittingModel(20, 0)
	for i := range m.changes {
		m.changes[i].Omitted = maxSegmentBytes / 2
	}
	n := newNode(t, m, 1<<20, Options{})
	n.apply(0, m.last)
	require.Len(t, n.segments(), (len(m.changes)+1)/2)
}

// On the disk, the program with the large values is the smaller one.
func TestOmittedValuesCountForTheShareOfTheirGroup(t *testing.T) {
	large := Change{Key: keyOf(0), After: []byte("head"), Omitted: 100_000, Class: Class{Author: "large"}}
	small := Change{Key: keyOf(1), After: make([]byte, 5000), Class: Class{Author: "small"}}
	large.Index, small.Index = 1, 2
	_, _ = rand.NewChaCha8([32]byte{}).Read(small.After)
	n := newNode(t, &model{last: 2, changes: []Change{large, small}}, 1<<20, Options{})
	n.apply(0, 2)
	require.NoError(t, n.finishActive())
	require.Equal(t, map[group]bool{groupOf(&large): true}, divide(6000, n.segments(), Kind.isNoise).excess)
	require.Len(t, divide(4000, n.segments(), Kind.isNoise).excess, 2, "the other must not look smaller either")
}
