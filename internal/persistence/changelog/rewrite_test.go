package changelog

import (
	"bytes"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

// The first quietKeys of newQuietModel are quiet.
const quietKeys = 3

var quiet = Filter{From: keyOf(0), To: keyOf(quietKeys)}

func newQuietModel(entries uint64, keys int) *model {
	m := newModel(1, entries, keys)
	for i := range m.changes {
		if c := &m.changes[i]; quiet.matches(c) {
			c.Kind = Settled
		}
	}
	return m
}

func never(*Change) bool { return false }

// newThinnedNode returns a log of several times its limit, which Keep still protects.
func newThinnedNode(t *testing.T) *node {
	t.Helper()
	m := newQuietModel(400, 40)
	n := newNode(t, m, 3000, Options{Dir: t.TempDir(), HasBecomeNoise: never})
	n.apply(0, m.last)
	require.NoError(t, n.Sync())
	return n
}

func (n *node) purge() {
	n.bounds.Keep = n.model.last
	require.NoError(n.t, n.Purge(n.t.Context()))
}

func (n *node) requireThinned() {
	n.t.Helper()
	last := n.model.last
	require.NoError(n.t, n.compare(0, last, quiet))
	require.Zero(n.t, n.OldestQuiet(last))
	oldest := n.Oldest(last, Filter{})
	require.NoError(n.t, n.compare(oldest, last, Filter{}))
	require.ErrorIs(n.t, n.compare(oldest-1, last, Filter{}), ErrMissing)
}

// When the GC watermark jumps, the summaries of the thinned segments alone can exceed the limit.
func TestManyThinnedSegmentsAreMergedInsteadOfRemoved(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m := newModel(1, 3000, 40)
		m.changes[0].Kind = Settled
		n := newNode(t, m, 2000, Options{HasBecomeNoise: never})
		n.apply(0, m.last)
		n.purge()
		require.Zero(t, n.OldestQuiet(m.last))
		require.LessOrEqual(t, n.Size(), n.bounds.Bytes)
	})
}

func TestAStartTakesTheOldFilesOrTheNewOnes(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	for remaining := range 8 {
		n := newThinnedNode(t)
		old := map[string][]byte{}
		for i, path := range n.files() {
			if remaining&(1<<(i%3)) != 0 { // each subset of three neighbors
				old[path], _ = os.ReadFile(path)
			}
		}
		n.purge()
		for path, data := range old {
			require.NoError(t, os.WriteFile(path, data, 0o600))
		}
		n.crash()
		require.NoError(t, n.compare(0, n.model.last, quiet))
		require.NoError(t, n.compare(n.Oldest(n.model.last, Filter{}), n.model.last, Filter{}))
		n.purge()
		n.requireThinned()
		require.LessOrEqual(t, n.Size(), n.bounds.Bytes)
	}
}

func TestAReadContinuesInARewrittenSegment(t *testing.T) {
	t.Parallel()
	for _, f := range []Filter{quiet, {}} {
		n := newThinnedNode(t)
		examined := 0
		f.Allowed = func([]byte) (bool, []byte) {
			examined++
			if examined == len(n.model.changes)+5 { // compare first examines the model
				n.purge()
			}
			return true, nil
		}
		err := n.compare(0, n.model.last, f)
		if f.To == nil {
			require.ErrorIs(t, err, ErrMissing)
		} else {
			require.NoError(t, err)
		}
		n.requireThinned()
	}
}

func TestACopyNoticesThatItsSourceWasThinned(t *testing.T) {
	t.Parallel()
	m := newModel(1, 80, 3000)
	peer := newNode(t, m, 2<<20, Options{HasBecomeNoise: never})
	peer.apply(0, m.last)
	n := newNode(t, m, 2<<20, Options{})
	require.NoError(t, n.fill(func(request []byte) ([]byte, error) {
		defer peer.purge()
		peer.bounds.Bytes = 50_000
		return peer.fetcher()(request)
	}))
	require.ErrorIs(t, n.compare(0, m.last, Filter{}), ErrMissing)
}

func TestFillBringsBackWhatAFullDiskHasCost(t *testing.T) {
	t.Parallel()
	n, alsoFull, peer := newThinnedNode(t), newThinnedNode(t), newThinnedNode(t)
	peer.purge()
	for _, n := range []*node{n, alsoFull} {
		n.bounds.Space = 6000
		n.purge()
		require.NoError(t, n.fill(peer.fetcher()))
		require.Greater(t, n.Oldest(n.model.last, Filter{}), peer.Oldest(n.model.last, Filter{}))
	}
	n.bounds.Space = peer.bounds.Space
	n.crash()
	require.ErrorIs(t, n.fill(alsoFull.fetcher()), ErrMissing)
	require.NoError(t, n.fill(peer.fetcher()))
	n.requireThinned()
	n.crash()
	n.requireThinned()
}

func TestQuietChangesCountAsDataUntilTheDiskIsFull(t *testing.T) {
	t.Parallel()
	m := newQuietModel(1600, 6)
	n := newNode(t, m, 1<<20, Options{HasBecomeNoise: never})
	n.apply(0, m.last/2)
	n.bounds.Space = n.Size() / 8
	n.purge()
	data := n.DataSize()
	require.Greater(t, data, 2*n.bounds.Space)

	n.bounds.DiskFull = true
	n.apply(m.last/2, m.last)
	n.purge()
	require.NoError(t, n.compare(0, m.last/2, quiet))
	require.Less(t, n.Size(), data+2*n.bounds.Space)
}

func TestThinnedChangesStayForTheRetention(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const perDay = 48
		m := newQuietModel(40*perDay, 200)
		n := newNode(t, m, 8000, Options{HasBecomeNoise: never})
		n.bounds.Keep = m.last
		for index := uint64(0); index < m.last; index += 4 {
			time.Sleep(4 * day / perDay)
			n.apply(index, index+4)
			require.NoError(t, n.Trim())
		}
		require.Less(t, m.last-n.Oldest(m.last, Filter{}), uint64(10*perDay))
		require.InDelta(t, 31*perDay, m.last-n.Beginning(m.last), perDay)
		require.NoError(t, n.compare(m.last-30*perDay, m.last, quiet))
		require.Less(t, len(n.segments()), 60)
	})
}

func TestSharesFavorTheSmallerBranch(t *testing.T) {
	s := &segment{summary: summary{usage: usage{{path: "ann/config/"}: 2000, {path: "app/config/"}: 3000}}}
	for i := range 1000 { // each is smaller than a quiet folder
		s.usage[group{path: fmt.Sprintf("app/jobs/%d/", i)}] = 100
		s.usage[group{path: fmt.Sprintf("eve/%d/", i)}] = 100
	}
	s.size = s.usage.total()
	sh := divide(10_000, []*segment{s}, Kind.isNoise)
	require.Equal(t, map[group]bool{{path: "app/jobs/", merged: true}: true, {path: "eve/", merged: true}: true},
		sh.excess)
	require.True(t, sh.exceeds(group{path: "eve/7/"}))
}

func TestManySmallAuthorsDoNotDisplaceAPerson(t *testing.T) {
	ann := group{path: "ann/config/"}
	s := &segment{summary: summary{usage: usage{ann: 200}}}
	for i := range 1000 {
		s.usage[group{path: fmt.Sprintf("host%d/status/", i)}] = 100
	}
	s.size = s.usage.total()
	s.usage.mergeSmall()
	sh := divide(s.size/2, []*segment{s}, Kind.isNoise)
	require.InDelta(t, 1, sh.excessPart(s), 0.01)
	require.False(t, sh.exceeds(s.usage.find(ann)))
}

// content returns all blocks of the log's files, decompressed.
func (n *node) content() (all []byte) {
	require.NoError(n.t, n.finishActive())
	require.Len(n.t, n.files(), len(n.segments()))
	for _, s := range n.segments() {
		for _, offset := range []int64{0, keyDirectory, summaryBlock} {
			for block, next, err := s.readBlock(offset); err == nil; block, next, err = s.readBlock(next) {
				all = append(all, block...)
			}
		}
	}
	return all
}

// secretModel has a secret and its lock, a busy secret, and another key.
func secretModel() *model {
	m := newModel(1, 0, 0)
	for m.last < 300 {
		m.last++
		stored := [][]byte{[]byte("kv:secret/leak/busy")}
		class := Class{Folder: len("kv:secret/leak/")}
		if m.last%50 == 1 {
			stored = [][]byte{[]byte("kv:other"), []byte("kv:secret/leak"), keys.HeldKey("s", []byte("secret/leak"))}
			class = Class{Kind: Settled, Folder: len("kv:")}
		}
		for seq, key := range stored {
			value := fmt.Appendf(nil, "%s %x", key, m.r.Perm(50))
			m.changes = append(m.changes, Change{
				Position: Position{m.last, uint64(seq)},
				Key:      key,
				After:    value,
				Class:    class,
			})
		}
	}
	return m
}

func TestADroppedPrefixLeavesNoNameOrValue(t *testing.T) {
	t.Parallel()
	m := secretModel()
	dropped := []DroppedPrefix{{[]byte("secret/"), m.last}}
	open := func() *node {
		return newNode(t, m, 1500, Options{Dir: t.TempDir(), HasBecomeNoise: never})
	}
	requireHidden := func(n *node) {
		require.NoError(t, n.compare(0, m.last, Key([]byte("kv:other"))))
		require.ErrorIs(t, n.compare(0, m.last, Key([]byte("kv:secret/leak"))), ErrMissing)
		for c, err := range n.Range(After(0), After(m.last)).Remaining().Forward(t.Context(), Filter{}) {
			require.NoError(t, err)
			require.Equal(t, "kv:other", string(c.Key))
		}
	}
	n := open()
	n.apply(0, m.last)
	n.purge()
	require.NotZero(t, n.Oldest(m.last, Filter{}))
	require.Contains(t, string(n.content()), "leak")

	ahead := open()
	ahead.DropPrefixes(dropped)
	require.NoError(t, ahead.fill(n.fetcher()))

	n.DropPrefixes(dropped)
	requireHidden(n)
	behind := open()
	require.NoError(t, behind.fill(n.fetcher()))
	n.purge()
	for _, n := range []*node{n, ahead, behind} {
		require.False(t, bytes.Contains(n.content(), []byte("leak")))
		n.crash()
		requireHidden(n)
	}
}

func TestAShortLivedPrefixGoesSoonAfterKeep(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m := secretModel()
		n := newNode(t, m, 1<<20, Options{ShortLived: []string{"secret/"}})
		n.apply(0, m.last)
		for _, keep := range []uint64{0, 100, 200} {
			n.bounds.Keep = keep + 100 // it takes effect one period later
			time.Sleep(shortLivedEvery)
			require.NoError(t, n.Trim())
			require.Equal(t, keep, n.Oldest(m.last, Filter{}))
			require.NoError(t, n.compare(keep, m.last, Filter{}))
			require.NoError(t, n.compare(0, m.last, Key([]byte("kv:other"))))
		}
	})
}

func TestAListSkipsTheBlocksOfNoise(t *testing.T) {
	m := &model{last: 1}
	for i := range 20_000 {
		m.changes = append(m.changes, Change{Position: Position{Index: 1}, Key: keyOf(i)})
	}
	m.changes[10_000].Kind = Fresh
	n := newNode(t, m, maxSegmentBytes, Options{})
	n.apply(0, 1)
	require.NoError(t, n.Close())
	list, err := n.Range(After(0), After(1)).Keys(Filter{SkipNoise: true})
	require.NoError(t, err)
	require.Equal(t, keyOf(10_000), list.Key())
	require.NoError(t, list.Next())
	require.Nil(t, list.Key())
	require.Len(t, n.cache.young, 2, "the directory and one key block")
}

// The quiet keys are spread over all key blocks, as among sessions with random names.
func TestReadsOfQuietChangesDoNotGrowWithTheNoise(t *testing.T) {
	const quiet = 500
	blocksRead := func(noiseForEach int) int {
		m := &model{last: 2}
		for i := range quiet {
			change := Change{Position: Position{Index: 1}, Key: keyOf(i * (noiseForEach + 1))}
			change.Kind = Fresh
			m.changes = append(m.changes, change)
		}
		for i := range quiet * (noiseForEach + 1) {
			if i%(noiseForEach+1) > 0 {
				m.changes = append(m.changes, Change{Position: Position{Index: 2}, Key: keyOf(i)})
			}
		}
		n := newNode(t, m, maxSegmentBytes, Options{})
		n.apply(0, 2)
		require.NoError(t, n.Close())
		all := n.Range(After(0), After(2))
		count := func(f Filter) (keys int) {
			list, err := all.Keys(f)
			for ; err == nil && list.Key() != nil; err = list.Next() {
				keys++
			}
			require.NoError(t, err)
			return keys
		}
		require.Equal(t, quiet, count(Filter{SkipNoise: true}))
		// A sample of the noise, as the log for people reads it.
		for _, err := range all.Backward(t.Context(), Filter{}) {
			require.NoError(t, err)
			break
		}
		read := len(n.cache.young)
		require.Equal(t, len(m.changes), count(Filter{}), "the copies of the quiet keys must not show")
		return read
	}
	require.LessOrEqual(t, blocksRead(100), blocksRead(10)+5)
}
