package changelog

import (
	"bytes"
	"errors"
	"fmt"
	"iter"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/disk/filesys"
	"github.com/neogan74/konsul/internal/security/encryption"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

func TestMain(m *testing.M) { testkit.Main(m) }

const day = 24 * time.Hour

// model has all changes of a cluster.
type model struct {
	r       *rand.Rand
	last    uint64
	changes []Change
}

// newModel returns entries that change no key, a few, or most of the given number of keys.
func newModel(seed, entries uint64, keys int) *model {
	m := &model{r: rand.New(rand.NewPCG(seed, 0)), last: entries}
	state := map[int][]byte{}
	for index := uint64(1); index <= entries; index++ {
		numbers := m.r.Perm(keys)[:m.r.IntN(4)]
		if index%25 == 0 {
			numbers = m.r.Perm(keys)[:keys*3/4]
		}
		slices.Sort(numbers)
		for seq, n := range numbers {
			c := Change{Position: Position{index, uint64(seq)}, Key: keyOf(n), Before: state[n]}
			if c.Before == nil || m.r.IntN(4) > 0 {
				c.After = fmt.Appendf(nil, "%x%x%x", m.r.Uint64(), m.r.Uint64(), m.r.Uint64())
			}
			state[n] = c.After
			m.changes = append(m.changes, c)
		}
	}
	return m
}

func keyOf(n int) []byte { return fmt.Appendf(nil, "kv:/%05d", n) }

func (m *model) between(after, upTo uint64) (found []Change) {
	for _, c := range m.changes {
		if after < c.Index && c.Index <= upTo {
			found = append(found, c)
		}
	}
	return found
}

// node is a log with limits that a test can change.
type node struct {
	*Log
	t      *testing.T
	model  *model
	bounds Limits
}

// newNode returns a log that removes nothing, with segments of the given size.
func newNode(t *testing.T, m *model, segmentBytes int64, o Options) *node {
	t.Helper()
	n := &node{
		t:      t,
		model:  m,
		bounds: Limits{Retention: 30 * day, Bytes: segmentBytes * segmentsPerSize, Space: math.MaxInt64},
	}
	o.Limits = func(int64) Limits { return n.bounds }
	o.Logger = hclog.NewNullLogger()
	n.open(o)
	t.Cleanup(func() { require.NoError(t, n.Close()) })
	return n
}

func (n *node) open(o Options) {
	var err error
	n.Log, err = Open(o)
	require.NoError(n.t, err)
}

// crash opens the log again without closing it.
func (n *node) crash() {
	if n.active != nil {
		n.active.close()
	}
	n.open(n.opts)
}

func sequence(changes []Change, end error) iter.Seq2[Change, error] {
	return func(yield func(Change, error) bool) {
		for _, c := range changes {
			c.Seq = 0
			if !yield(c, nil) {
				return
			}
		}
		if end != nil {
			yield(Change{}, end)
		}
	}
}

func (n *node) apply(after, upTo uint64) {
	require.NoError(n.t, n.Append(after, upTo, sequence(n.model.between(after, upTo), nil)))
}

func (n *node) files() []string {
	files, err := filesys.Glob(n.opts.Dir, "*")
	require.NoError(n.t, err)
	return files
}

// fetcher returns the Fetch that asks n.
func (n *node) fetcher() Fetch {
	return func(request []byte) ([]byte, error) { return n.Serve(n.t.Context(), request, n.model.last) }
}

func (n *node) fill(fetch Fetch) error {
	for {
		from, to, found := n.Gap(n.model.last)
		if !found {
			return nil
		}
		if err := n.Fill(from, to, fetch, true); err != nil {
			return err
		}
	}
}

func equalChanges(a, b Change) bool { return bytes.Equal(appendChange(nil, &a), appendChange(nil, &b)) }

// compare reads a range in every way. A wrong result fails the test, and an error is returned.
func (n *node) compare(after, upTo uint64, f Filter) error {
	r := n.Range(After(after), After(upTo))
	var want []Change
	before := map[string][]byte{}
	for _, c := range n.model.between(after, upTo) {
		allowed, _ := f.allows(c.Key)
		if !allowed || string(c.Key) < string(f.From) || (f.To != nil && string(c.Key) >= string(f.To)) {
			continue
		}
		if _, seen := before[string(c.Key)]; !seen {
			before[string(c.Key)] = c.Before
		}
		if !f.SkipNoise || c.Kind.IsQuiet() {
			want = append(want, c)
		}
	}
	for _, changes := range []iter.Seq2[Change, error]{r.Forward(n.t.Context(), f), r.Backward(n.t.Context(), f)} {
		var got []Change
		for c, err := range changes {
			if err != nil {
				return err
			}
			got = append(got, c)
		}
		require.True(n.t, slices.EqualFunc(want, got, equalChanges), "%d to %d: %d changes, want %d",
			after, upTo, len(got), len(want))
		slices.Reverse(want)
	}
	f.SkipNoise = false
	return n.compareKeys(r, f, before)
}

func (n *node) compareKeys(r Range, f Filter, want map[string][]byte) error {
	last := ""
	keys, err := r.Keys(f)
	for ; err == nil && keys.Key() != nil; err = keys.Next() {
		key := string(keys.Key())
		got, err := keys.Before()
		if err != nil {
			return err
		}
		if key <= last || !bytes.Equal(got, want[key]) {
			n.t.Fatalf("%q follows %q and was %q, want %q", key, last, got, want[key])
		}
		delete(want, key)
		last = key
	}
	if err == nil {
		require.Empty(n.t, want, "keys that were not listed")
	}
	return err
}

func (m *model) randomFilter(keys int) Filter {
	from := m.r.IntN(keys)
	f := Filter{From: keyOf(from), To: keyOf(from + 1 + m.r.IntN(30)*m.r.IntN(2)), SkipNoise: m.r.IntN(3) == 0}
	hidden := keyOf(from + 10)[:8]
	f.Allowed = func(key []byte) (bool, []byte) {
		return !bytes.HasPrefix(key, hidden), append(bytes.Clone(hidden), 0xff)
	}
	return f
}

func TestReadsEqualTheModelAcrossCrashesAndFailures(t *testing.T) {
	t.Parallel()
	const keys = 500
	for seed := range testkit.Size[uint64](3, 30) {
		m := newModel(seed, 120, keys)
		for i, c := range m.changes {
			if c.Index%50 >= 20 {
				m.changes[i].Kind = Fresh
			}
		}
		o := []Options{
			{},
			{Dir: t.TempDir()},
			{Dir: t.TempDir(), Sealer: encryption.DeriveSealer([]byte("key"), "")},
		}[seed%3]
		n := newNode(t, m, 10_000<<(seed%5), o)
		var applied, durable uint64
		for applied < m.last {
			next := min(m.last, applied+1+m.r.Uint64N(8))
			switch step := m.r.IntN(12); {
			case step == 0 && o.Dir != "":
				n.crash()
				applied = durable
			case step == 1:
				changes := m.between(applied, next)
				require.Error(t, n.Append(applied, next, sequence(changes[:len(changes)/2], errors.New("failed"))))
			case step < 6:
				require.NoError(t, n.Sync())
				durable += m.r.Uint64N(applied - durable + 1) // the log is usually ahead of a checkpoint
			default:
				n.apply(applied, next)
				applied = next
			}
			upTo := m.r.Uint64N(applied + 1)
			require.NoError(t, n.compare(m.r.Uint64N(upTo+1), upTo, m.randomFilter(keys)), "seed %d", seed)
		}
		require.NoError(t, n.compare(0, m.last, Filter{}), "seed %d", seed)
	}
}

func TestAKeyThatIsCreatedAgainInALaterBlockKeepsItsPast(t *testing.T) {
	fullBlock := make([]byte, changeBlockBytes)
	m := &model{last: 2, changes: []Change{
		{Position: Position{Index: 1}, Key: keyOf(0), Before: fullBlock},
		{Position: Position{Index: 2}, Key: keyOf(0), After: []byte("again")},
	}}
	n := newNode(t, m, maxSegmentBytes, Options{Dir: t.TempDir()})
	n.apply(0, m.last)
	require.NoError(t, n.compare(0, m.last, Filter{}), "the open segment")
	require.NoError(t, n.Close())
	require.NoError(t, n.compare(0, m.last, Filter{}), "the sealed segment")
}

// A node that does not sync its Raft log can lose entries, and then has others at their indexes.
func TestAppendReplacesLaterChanges(t *testing.T) {
	n := newNode(t, newModel(1, 60, 10), 1000, Options{Dir: t.TempDir()})
	n.apply(0, 60)
	require.NoError(t, n.Close())
	n.open(n.opts)
	n.model.changes = n.model.between(0, 30)
	n.apply(30, 31)
	n.crash()
	require.NoError(t, n.compare(0, 30, Filter{}))
	require.ErrorIs(t, n.compare(0, 32, Filter{}), ErrMissing)
}

func TestDamageNeverGivesAWrongResult(t *testing.T) {
	t.Parallel()
	m := newModel(1, 12, 10)
	n := newNode(t, m, 400, Options{Dir: t.TempDir()})
	n.apply(0, m.last)
	require.NoError(t, n.Sync())
	intact := map[string][]byte{}
	for _, path := range n.files() {
		intact[path], _ = os.ReadFile(path)
	}
	require.Greater(t, len(intact), 2)
	try := func(damage func() error) {
		for _, path := range n.files() {
			require.NoError(t, os.Remove(path))
		}
		for path, data := range intact {
			require.NoError(t, os.WriteFile(path, data, 0o600))
		}
		require.NoError(t, damage())
		n.crash()
		require.ErrorIs(t, n.compare(0, m.last, Filter{}), ErrMissing)
		require.NoError(t, n.compare(n.Oldest(m.last, Filter{}), m.last, Filter{}))
	}
	for path, data := range intact {
		try(func() error { return os.Remove(path) })
		try(func() error { return os.Truncate(path, int64(len(data)-1)) })
		for at := 0; at < len(data); at += testkit.Size(101, 1) {
			flipped := bytes.Clone(data)
			flipped[at] ^= 1 << (at % 8)
			try(func() error { return os.WriteFile(path, flipped, 0o600) })
		}
	}
}

func TestEarlierCopiesOfAFileDoNoHarm(t *testing.T) {
	m := newModel(1, 12, 10)
	n := newNode(t, m, 1<<20, Options{Dir: t.TempDir()})
	copies := t.TempDir()
	for index := uint64(0); index < m.last; index += 4 {
		n.apply(index, index+4)
		require.NoError(t, n.Sync())
		require.NoError(t, os.CopyFS(copies, os.DirFS(n.opts.Dir)))
	}
	require.NoError(t, n.Close())
	require.NoError(t, os.CopyFS(n.opts.Dir, os.DirFS(copies)))
	n.open(n.opts)
	require.NoError(t, n.compare(0, m.last, Filter{}))
	require.Len(t, n.files(), 1)
}

func TestADamagedDirectoryDoesNotPreventAStart(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "log")
	require.NoError(t, os.WriteFile(dir, nil, 0o600))
	n := newNode(t, newModel(1, 10, 10), 1000, Options{Dir: dir})
	require.Error(t, n.Append(0, 5, sequence(nil, nil)))
	require.NoError(t, os.Remove(dir))
	n.apply(5, 10)
	require.EqualValues(t, 5, n.Oldest(10, Filter{}))
}

func TestAKeyEncryptsTheFiles(t *testing.T) {
	for _, secret := range [][]byte{nil, []byte("key")} {
		m := &model{
			changes: []Change{{Position: Position{Index: 1}, Key: []byte("password"), After: []byte("hunter2")}},
		}
		n := newNode(t, m, 1000, Options{Dir: t.TempDir(), Sealer: encryption.DeriveSealer(secret, "")})
		n.apply(0, 1)
		require.NoError(t, n.Close())
		data, err := os.ReadFile(n.files()[0])
		require.NoError(t, err)
		require.Equal(t, secret == nil, bytes.Contains(data, []byte("password")))
		require.Equal(t, secret == nil, bytes.Contains(data, []byte("hunter2")))
	}
}

func TestIndexesWithoutChangesTakeNoSpace(t *testing.T) {
	n := newNode(t, &model{}, 1000, Options{Dir: t.TempDir()})
	for index := range uint64(5) {
		n.apply(index, index+1)
		require.NoError(t, n.Sync())
	}
	require.Zero(t, n.Size())
	n.crash()
	require.Zero(t, n.Oldest(5, Filter{}))
}

func TestAStartAndASearchReadLittle(t *testing.T) {
	m := newModel(1, 50, 3000)
	n := newNode(t, m, 120_000, Options{Dir: t.TempDir()})
	n.apply(0, m.last)
	require.NoError(t, n.Close())
	n.open(n.opts)
	require.Empty(t, n.cache.young)
	require.NoError(t, n.compare(0, m.last, Key([]byte("kv:/01500/absent"))))
	require.LessOrEqual(t, len(n.cache.young), 2*len(n.segments()), "a directory and a key block for each segment")
}

func TestChangesExpireWithinADayOfTheRetention(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const perDay = 4
		m := newModel(1, 40*perDay, 10)
		n := newNode(t, m, 1<<20, Options{})
		n.bounds.Keep = m.last
		for index := range m.last {
			time.Sleep(day / perDay)
			require.NoError(t, n.Trim())
			n.apply(index, index+1)
		}
		require.InDelta(t, 31*perDay, m.last-n.Oldest(m.last, Filter{}), perDay)

		// A copy does not make the changes younger.
		other := newNode(t, m, 1<<20, Options{})
		other.bounds.Keep = m.last
		require.ErrorIs(t, other.fill(n.fetcher()), ErrMissing)
		time.Sleep(10 * day)
		require.NoError(t, other.Trim())
		require.InDelta(t, 21*perDay, m.last-other.Oldest(m.last, Filter{}), perDay)
	})
}

func TestLimitsInBytes(t *testing.T) {
	m := newModel(1, 200, 20)
	n := newNode(t, m, 500, Options{})
	peer := newNode(t, m, 500, Options{})
	n.apply(0, m.last)
	peer.apply(0, m.last)
	trim := func() uint64 {
		require.NoError(t, n.Trim())
		require.NoError(t, n.fill(peer.fetcher()))
		require.NoError(t, n.compare(n.Oldest(m.last, Filter{}), m.last, Filter{}))
		return n.Oldest(m.last, Filter{})
	}
	n.bounds.Keep = 60
	require.InDelta(t, 55, trim(), 5, "Keep has precedence over Bytes")
	n.bounds.Space = 2000
	trim()
	require.InDelta(t, 1500, n.Size(), 500, "Space has precedence over Keep")
	n.bounds.Keep, n.bounds.Space = m.last, math.MaxInt64
	trim()
	require.InDelta(t, 7500, n.Size(), 500, "with free space the history grows back to Bytes")
}

func TestOneLargeIndexStaysWithinTheSpace(t *testing.T) {
	n := newNode(t, newModel(1, 25, 1000), 500, Options{})
	n.bounds.Space = 8000
	n.apply(0, 25)
	require.Less(t, n.Size(), int64(10_000))
	require.EqualValues(t, 25, n.Oldest(25, Filter{}))
	require.ErrorIs(t, n.compare(24, 25, Filter{}), ErrMissing)
}

func TestAppendNoticesThatTheSpaceHasShrunk(t *testing.T) {
	n := newNode(t, nil, maxSegmentBytes, Options{})
	value := make([]byte, 64<<10)
	_, _ = rand.NewChaCha8([32]byte{}).Read(value) // never fails
	var changes []Change
	for i := range 100 {
		changes = append(changes, Change{Position: Position{Index: 1}, Key: keyOf(i), Before: value})
	}
	n.bounds.Space = 2 << 20
	require.NoError(t, n.Append(0, 1, sequence(changes, nil)))
	require.Less(t, n.Size(), int64(3<<20))
}

func TestFillJoinsSegmentsWithOtherBoundaries(t *testing.T) {
	t.Parallel()
	m := newModel(1, 80, 3000)
	peer := newNode(t, m, 1<<20, Options{}) // one segment of several pages
	peer.apply(0, m.last)
	n := newNode(t, m, 50_000, Options{Dir: t.TempDir()})
	n.apply(0, 26)
	n.apply(77, m.last)
	require.NoError(t, n.Sync())
	require.NoError(t, os.Remove(n.segments()[1].path)) // inside index 25
	n.crash()
	require.EqualValues(t, 77, n.Oldest(m.last, Filter{}))

	files, pages := n.files(), 0
	require.Error(t, n.fill(func(request []byte) ([]byte, error) {
		response, err := peer.fetcher()(request)
		response[len(response)/2] += byte(pages)
		pages++
		return response, err
	}))
	require.Equal(t, files, n.files(), "after a damaged second page")

	require.NoError(t, n.fill(peer.fetcher()))
	n.crash()
	require.NoError(t, n.compare(0, m.last, Filter{From: keyOf(1000), To: keyOf(1300)}))
}

func TestFillBringsNoDroppedChangesBack(t *testing.T) {
	m := newModel(1, 40, 10)
	peer := newNode(t, m, 1<<20, Options{})
	peer.apply(0, m.last)
	n := newNode(t, m, 1<<20, Options{Dir: t.TempDir()})
	n.apply(0, 5)
	require.ErrorContains(t, n.fill(func(request []byte) ([]byte, error) {
		require.NoError(t, n.DropUpTo(20))
		return peer.fetcher()(request)
	}), "changed during the copy")
	require.Empty(t, n.files())

	require.NoError(t, n.fill(peer.fetcher()))
	require.EqualValues(t, 20, n.Oldest(m.last, Filter{}))
	require.Regexp(t, `^21\.0-41\.0-`, filepath.Base(n.files()[0]))
}
