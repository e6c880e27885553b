package changelog

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

// strides reads a range by its strides, and returns the changes and the number of strides.
func (n *node) strides(after, upTo uint64, f Filter) (changes []Change, count int) {
	for ; after < upTo; count++ {
		stride, first, last, err := n.Range(After(after), After(upTo)).Stride(n.t.Context(), f)
		require.NoError(n.t, err)
		if first == 0 {
			break
		}
		require.True(n.t, after < first && first <= last && last <= upTo, "%d, %d, %d, %d", after, first, last, upTo)
		for c, err := range stride.Forward(n.t.Context(), f) {
			require.NoError(n.t, err)
			changes = append(changes, c)
		}
		after = last
	}
	return changes, count
}

// The readers keep their plans while the log grows. Later ones find the blocks in the cache.
func TestStridesHaveEachMatchingChangeOnce(t *testing.T) {
	m := newModel(1, 500, 3000)
	for _, segmentBytes := range []int64{200_000, 3 << 20} {
		n := newNode(t, m, segmentBytes, Options{})
		filters := []Filter{
			{}, Key(keyOf(7)), {From: keyOf(100), To: keyOf(110)}, {From: keyOf(2000)}, Key([]byte("absent")),
		}
		for i := range filters {
			filters[i].Plan = new(Plan)
		}
		for _, step := range [][3]uint64{{0, 0, 30}, {20, 30, 410}, {400, 410, 411}, {411, 411, 500}, {3, 500, 500}} {
			from, applied, upTo := step[0], step[1], step[2]
			n.apply(applied, upTo)
			for _, f := range filters {
				want := slices.DeleteFunc(m.between(from, upTo), func(c Change) bool { return !f.matches(&c) })
				got, _ := n.strides(from, upTo, f)
				require.True(t, slices.EqualFunc(want, got, equalChanges), "%q after %d", f.From, from)
			}
		}
	}
}

func TestAStrideIsShortAndSkipsTheChangesOfOthers(t *testing.T) {
	const indexes, perIndex = 100, 100
	m := &model{last: indexes}
	for i := range uint64(indexes * perIndex) {
		at := Position{Index: 1 + i/perIndex, Seq: i % perIndex}
		m.changes = append(m.changes, Change{Position: at, Key: keyOf(int(i)), After: make([]byte, 400)})
	}
	n := newNode(t, m, maxSegmentBytes, Options{})
	n.apply(0, indexes)

	folder := Filter{From: keyOf(5000), To: keyOf(5300), Plan: new(Plan)}
	changes, count := n.strides(0, indexes, folder)
	require.Len(t, changes, 300)
	require.Equal(t, 1, count)
	require.LessOrEqual(t, folder.Plan.Decoded, 5)

	_, count = n.strides(0, indexes, Filter{Plan: new(Plan)})
	require.InDelta(t, len(n.active.open.blocks)/strideBlocks, count, 1)

	one := Key(keyOf(0))
	one.Plan = new(Plan)
	candidates, err := n.active.candidates(0, one)
	require.NoError(t, err)
	require.Len(t, candidates, 1, "a cached block is searched by key")
}
