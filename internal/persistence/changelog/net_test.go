package changelog

import (
	"bytes"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit"
)

func mayAlwaysRemain([]byte) (bool, error) { return true, nil }

// net returns the keys of Range.Net that have a record.
func (n *node) net(after, upTo uint64, o NetOptions) (all []Net) {
	for batch, err := range n.Range(After(after), After(upTo)).Net(n.t.Context(), o) {
		require.NoError(n.t, err)
		size := 0
		for _, net := range batch.Keys {
			size += net.size()
			if net.Before != nil || net.After != nil {
				net.first = 0
				all = append(all, net)
			}
		}
		require.LessOrEqual(n.t, size, batch.Bytes)
		require.LessOrEqual(n.t, batch.Bytes, maxBatchBytes)
	}
	return all
}

// net is node.net.
func (m *model) net(after, upTo uint64, f Filter) (all []Net) {
	byKey := map[string]Net{}
	for _, c := range m.between(after, upTo) {
		net, seen := byKey[string(c.Key)]
		if !seen {
			net = Net{Key: c.Key, Before: c.Before}
		}
		net.After, net.Index = c.After, c.Index
		if f.matches(&c) {
			byKey[string(c.Key)] = net
		}
	}
	for _, key := range slices.Sorted(maps.Keys(byKey)) {
		if net := byKey[key]; net.Before != nil || net.After != nil {
			all = append(all, net)
		}
	}
	return all
}

func TestNetHasTheFirstAndTheLastRecordOfEachKey(t *testing.T) {
	const entries, keys = 300, 1000
	m := newModel(1, entries, keys)
	for _, segmentBytes := range []int64{20_000, 200_000, maxSegmentBytes} {
		n := newNode(t, m, segmentBytes, Options{})
		n.apply(0, entries)
		for round := range 30 {
			after := m.r.Uint64N(entries) * uint64(min(round%5, 1))
			upTo := after + 1 + m.r.Uint64N(entries-after)
			o := NetOptions{BatchKeys: m.r.IntN(3) * 50}
			if round%3 == 0 {
				o.Filter = m.randomFilter(keys)
				o.SkipNoise = false
			}
			exists := map[string]bool{}
			for _, c := range m.between(0, upTo) {
				exists[string(c.Key)] = c.After != nil
			}
			o.MayRemain = func(key []byte) (bool, error) { return exists[string(key)], nil }
			require.Equal(t, m.net(after, upTo, o.Filter), n.net(after, upTo, o), "%d to %d", after, upTo)
		}
	}
}

// scattered returns a log in which each index creates one key, in random order.
func scattered(t *testing.T, keys int, valueBytes func(key int) int) *node {
	t.Helper()
	m := &model{last: uint64(keys)}
	for i, key := range rand.New(rand.NewPCG(1, 0)).Perm(keys) {
		value := bytes.Repeat([]byte{byte(key)}, valueBytes(key))
		m.changes = append(m.changes, Change{Position: Position{Index: uint64(i + 1)}, Key: keyOf(key), After: value})
	}
	n := newNode(t, m, maxSegmentBytes, Options{})
	n.apply(0, m.last)
	return n
}

// Each block that is read allocates its size.
func TestNetReadsABlockOnceForManyKeys(t *testing.T) {
	const keys, valueBytes = 5000, 500
	n := scattered(t, keys, func(int) int { return valueBytes })
	var found []Net
	allocated := testkit.Allocated(func() { found = n.net(0, keys, NetOptions{MayRemain: mayAlwaysRemain}) })
	require.Len(t, found, keys)
	require.Less(t, allocated, 8*keys*valueBytes, "a search for each key would read 65 times the log")
}

func TestNetReadsNoChangesOfKeysThatHaveComeAndGone(t *testing.T) {
	const keys, valueBytes = 200, 50_000
	n := scattered(t, keys, func(int) int { return valueBytes })
	gone := NetOptions{MayRemain: func([]byte) (bool, error) { return false, nil }}
	require.Less(t, testkit.Allocated(func() { require.Empty(t, n.net(0, keys, gone)) }), keys*valueBytes/10)
}

func TestABatchStaysBoundedIfLargeRecordsFollowSmallOnes(t *testing.T) {
	const keys = 100
	n := scattered(t, keys, func(key int) int { return 1 + key/60*300_000 })
	require.Equal(t, n.model.net(0, keys, Filter{}), n.net(0, keys, NetOptions{MayRemain: mayAlwaysRemain}))
}

func TestTheSearchOfAKeyDecodesOnlyItsChange(t *testing.T) {
	const keys = 5000
	n := scattered(t, keys, func(int) int { return 10 })
	allocated := testkit.Allocated(func() {
		for _, want := range n.model.changes[:3000] { // in several blocks
			if want.Index%100 == 0 {
				c, err := n.Range(After(0), After(keys)).First(want.Key)
				require.NoError(t, err)
				require.True(t, equalChanges(want, c))
			}
		}
	})
	if !testkit.Race() { // the race detector allocates more
		require.Less(t, allocated, 3000*itemBytes)
	}
}

// Both changes are in one block, so the list of keys leads to the dropped one, too.
func TestNetNamesNoDroppedKey(t *testing.T) {
	m := &model{last: 3, changes: []Change{
		{Position: Position{Index: 1}, Key: []byte("kv:secret/name"), Before: []byte("1")},
		{Position: Position{Index: 3}, Key: []byte("kv:secret/new"), After: []byte("2")},
	}}
	n := newNode(t, m, maxSegmentBytes, Options{})
	n.apply(0, m.last)
	n.DropPrefixes([]DroppedPrefix{{Prefix: []byte("secret/"), Index: 2}})
	var names []string
	for batch, err := range n.Range(After(2), After(3)).Net(t.Context(), NetOptions{MayRemain: mayAlwaysRemain}) {
		require.NoError(t, err)
		for _, net := range batch.Keys {
			names = append(names, string(net.Key))
		}
	}
	require.Equal(t, []string{"kv:secret/new"}, names)
}
