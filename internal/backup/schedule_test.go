package backup

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	mathrand "math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/clock/sleep"
	"github.com/neogan74/konsul/internal/security/encryption"
	"github.com/neogan74/konsul/internal/snapshot"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

// writeModel writes a backup of a history in which entry i sets key i%50, or deletes it
// if i%3 is 0.
func writeModel(w io.Writer, h snapshot.Header) error {
	sw, err := snapshot.NewWriter(w, h)
	if err != nil {
		return err
	}
	for key := range min(50, h.Index+1) {
		i := h.Index - (h.Index-key)%50
		if i > h.Since && (i%3 != 0 || h.Since > 0) {
			sw.Write(snapshot.Record{Key: fmt.Appendf(nil, "%02d", key), Version: i, Deleted: i%3 == 0})
		}
	}
	_, err = sw.Close()
	return err
}

// model is a Node with the history of writeModel. Unlike a real node, it needs no entry for a
// marker.
type model struct {
	index, oldest atomic.Uint64
	dropped       atomic.Uint64
	timeline      atomic.Uint32
	noLeader      atomic.Bool
	held          atomic.Uint64 // the index of the open Hold; 0 = none

	mu      sync.Mutex
	markers []snapshot.Header // with Index and Marker
}

// clone returns a cluster that starts on a copy of the disks from an index.
func (m *model) clone(index uint64) *model {
	m.mu.Lock()
	defer m.mu.Unlock()
	c := &model{
		markers: slices.DeleteFunc(slices.Clone(m.markers), func(h snapshot.Header) bool { return h.Index > index }),
	}
	c.index.Store(index)
	return c
}

func (m *model) markerAt(index uint64) snapshot.Marker {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, h := range slices.Backward(m.markers) {
		if h.Index <= index {
			return h.Marker
		}
	}
	return 0
}

func (m *model) addMarker(index uint64) {
	next := m.markerAt(index).Next(mathrand.Uint32())
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.markers) == 0 || m.markers[len(m.markers)-1].Index < index {
		m.markers = append(m.markers, snapshot.Header{Index: index, Marker: next})
	}
}

func (m *model) BackupMarkerAt(index uint64) (snapshot.Marker, error) { return m.markerAt(index), nil }

func (m *model) BackupPosition(ctx context.Context, stale bool) (Position, error) {
	if m.noLeader.Load() && !stale {
		return Position{}, sleep.For(ctx, time.Hour)
	}
	index := m.index.Load()
	return Position{
		Cluster: "c", Timeline: m.timeline.Load(), Marker: m.markerAt(index), Index: index, Changed: index,
		Oldest: max(m.oldest.Load(), m.dropped.Load()), Dropped: m.dropped.Load(),
	}, nil
}

func (m *model) Backup(_ context.Context, w io.Writer, o Options) (snapshot.Header, snapshot.Footer, error) {
	h := snapshot.Header{
		ClusterID: "c",
		Timeline:  m.timeline.Load(),
		Index:     m.index.Load(),
		Since:     o.Since,
		CreatedAt: time.Now().UnixNano(),
	}
	if !o.Stale {
		m.addMarker(h.Index)
	}
	h.Marker, h.SinceMarker = m.markerAt(h.Index), m.markerAt(h.Since)
	o.Begin(h)
	return h, snapshot.Footer{}, writeModel(w, h)
}

func (m *model) Hold() (release func(), err error) {
	m.held.Store(m.index.Load())
	return func() { m.held.Store(0) }, nil
}

func (m *model) BackupAt(_ context.Context, w io.Writer, h snapshot.Header) error {
	if held := m.held.Load(); h.Index < m.index.Load() && (held == 0 || h.Index < held) {
		return errors.New("the watermark has passed the state")
	}
	return writeModel(w, h)
}

func (m *model) BeginTimeline(context.Context) error {
	m.timeline.Store(max(mathrand.Uint32(), 1))
	return nil
}

func (m *model) RefuseForwardedWrites(context.Context) error { return nil }

// streaming is a Node whose backups are the output of write.
type streaming struct {
	Node
	write func(io.Writer) error
}

func (n streaming) Backup(_ context.Context, w io.Writer, _ Options) (snapshot.Header, snapshot.Footer, error) {
	return snapshot.Header{}, snapshot.Footer{}, n.write(w)
}

// site is a cluster, and its directory as a Store with faults.
type site struct {
	*model
	Store
	t            *testing.T
	keys         *encryption.FileKeys
	lists, opens atomic.Int64
	fault        atomic.Value // a fault
	skipped      []error
}

// copy returns a site with a clone of the cluster, and the same directory.
func (s *site) copy(index uint64) *site {
	c := &site{model: s.clone(index), Store: s.Store, t: s.t, keys: s.keys}
	c.inject(noFault)
	return c
}

func (s *site) origin() origin { return origin{"c", s.timeline.Load()} }

// fault runs in place of an operation of the store: "list", "open", "put NAME" or "remove NAME".
type fault func(ctx context.Context, op string, do func() error) error

func noFault(_ context.Context, _ string, do func() error) error { return do() }

var errDown = errors.New("the store is down")

func newSite(t *testing.T) *site {
	t.Helper()
	s := &site{model: new(model), Store: dirStore{open(t)}, t: t}
	s.index.Store(100)
	s.inject(noFault)
	return s
}

func (s *site) inject(f fault) { s.fault.Store(f) }

func (s *site) List(ctx context.Context, prefix string) (all []Info, err error) {
	s.lists.Add(1)
	err = s.fault.Load().(fault)(ctx, "list", func() error { all, err = s.Store.List(ctx, prefix); return err })
	return all, err
}

func (s *site) Open(ctx context.Context, name string) (r io.ReadCloser, err error) {
	s.opens.Add(1)
	err = s.fault.Load().(fault)(ctx, "open", func() error { r, err = s.Store.Open(ctx, name); return err })
	return r, err
}

func (s *site) Put(ctx context.Context, name string, r io.Reader) error {
	return s.fault.Load().(fault)(ctx, "put "+name, func() error { return s.Store.Put(ctx, name, r) })
}

func (s *site) Remove(ctx context.Context, name string) error {
	return s.fault.Load().(fault)(ctx, "remove "+name, func() error { return s.Store.Remove(ctx, name) })
}

// lead runs the schedule of a new leader until its first backup is saved.
func (s *site) lead(every time.Duration, change ...func(*Schedule)) (_ *Schedule, depose func()) {
	var deposed atomic.Bool
	schedule := &Schedule{
		Store: s, Keys: s.keys, Every: every, Increment: 10 * time.Second, Keep: 2, Log: hclog.NewNullLogger(),
		Node: s.model, Mine: func() bool { return !deposed.Load() },
	}
	for _, f := range change {
		f(schedule)
	}
	var wg sync.WaitGroup
	wg.Go(func() { schedule.Run(s.t.Context()) })
	s.t.Cleanup(wg.Wait)
	pass(time.Second)
	return schedule, func() { deposed.Store(true); pass(time.Second) }
}

func pass(d time.Duration) {
	synctest.Sleep(d)
}

// write adds ten entries in each of n intervals.
func (s *site) write(n int) {
	for range n {
		s.index.Add(10)
		pass(10 * time.Second)
	}
}

func (s *site) catalog() Catalog {
	all, _, err := Scan(s.t.Context(), s.Store, s.keys)
	require.NoError(s.t, err)
	return all
}

func (s *site) path(i Info) string { return filepath.Join(s.String(), i.Name) }

// add stores a backup without a schedule.
func (s *site) add(i Info) {
	require.NoError(s.t, os.MkdirAll(filepath.Dir(s.path(i)), 0o700))
	f, err := os.Create(s.path(i))
	require.NoError(s.t, err)
	require.NoError(s.t, errors.Join(writeModel(f, i.Header), f.Close()))
}

// restore compares the state of cluster c at a time with the model, and returns its index.
func (s *site) restore(until time.Time) (uint64, error) {
	t, ctx, all, dir := s.t, s.t.Context(), s.catalog(), s.t.TempDir()
	plan, err := all.Plan(s.origin().String(), until)
	if err != nil {
		return 0, err
	}
	f := Fetcher{
		Store:    s.Store,
		Keys:     s.keys,
		Progress: io.Discard,
		Skipped:  func(err error) { s.skipped = append(s.skipped, err) },
		Spool:    func(r io.Reader) (LocalFile, error) { return Spool(dir, r, ctx.Err) },
	}
	files, _, err := f.Fetch(ctx, all, plan)
	if err != nil {
		return 0, err
	}
	defer closeFiles(files)
	var in []File
	for _, f := range files {
		in = append(in, f)
	}
	chain, err := NewChain(ctx, s.keys, in, []string{"full", "increments"}, nil)
	require.NoError(t, err)
	src, err := chain.Source(ctx, nil)
	require.NoError(t, err)
	var got, want strings.Builder
	_, err = snapshot.Copy(&got, src)
	require.NoError(t, errors.Join(err, writeModel(&want, chain.Header)))
	require.Equal(t, want.String(), got.String())
	return chain.Header.Index, nil
}

// has checks the backups of cluster c, and that a restore reaches the newest entry.
func (s *site) has(want string) {
	s.t.Helper()
	require.Equal(s.t, want, brief(s.catalog().of(s.origin())))
	index, err := s.restore(time.Time{})
	require.NoError(s.t, err)
	require.Equal(s.t, s.index.Load(), index)
}

func TestAnIdleClusterSavesNothingAndIsNotLate(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newSite(t)
		schedule, _ := s.lead(time.Hour)
		s.write(2)
		s.lists.Store(0)
		pass(5 * time.Minute)
		s.has("100 100-110 110-120")
		require.NoError(t, schedule.Status().Err)
		require.Less(t, time.Since(schedule.Status().RecoveryPoint), schedule.Increment)
		require.EqualValues(t, 5, s.lists.Load())
		require.EqualValues(t, 3, s.opens.Load(), "each file is verified once")

		s.inject(func(context.Context, string, func() error) error { return errDown })
		pass(time.Minute)
		require.ErrorIs(t, schedule.Status().Err, errDown)
		s.write(60)
		s.inject(noFault)
		pass(maxPause)
		require.NoError(t, schedule.Status().Err)
		s.has("100 100-110 110-120 120-720")
	})
}

func TestLeadersContinueOneChain(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newSite(t)
		s.keys = fileKeys(t)
		_, depose := s.lead(time.Hour)
		s.index.Add(5)
		s.lead(time.Hour) // while the first one still leads
		s.has("100 100-105")
		s.write(1)
		depose()
		s.write(1)
		s.has("100 100-105 105-115 100-115 115-125")

		// An upload succeeds, but its response is lost.
		s.inject(func(_ context.Context, _ string, do func() error) error {
			s.inject(noFault)
			s.index.Add(1)
			return errors.Join(do(), errDown)
		})
		s.write(1)
		s.has("100 100-105 105-115 100-115 115-125 125-135 125-136")
		for _, i := range s.catalog() {
			_, err := readHeader(t.Context(), s, nil, i.Name)
			require.ErrorIs(t, err, encryption.ErrNoKey)
		}
	})
}

func TestIncrementsContinueDuringAFullBackup(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newSite(t)
		s.lead(time.Minute)
		s.inject(func(ctx context.Context, op string, do func() error) error {
			if strings.Contains(op, "full") {
				sleep.For(ctx, 25*time.Second)
			}
			return do()
		})
		pass(50 * time.Second)
		s.write(3)
		s.has("100 100-110 110-120 120-130")
		s.write(1)
		s.has("100 100-110 110 110-120 120-130 130-140")

		require.NoError(t, os.Truncate(s.path(s.catalog()[2]), 60))
		s.has("100 100-110 110 110-120 120-130 130-140")
		require.Len(t, s.skipped, 1, "the older full backup replaces the newer one")
	})
}

func TestAStoreThatHangsIsLate(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newSite(t)
		schedule, depose := s.lead(time.Hour)
		s.inject(func(ctx context.Context, _ string, _ func() error) error { return sleep.For(ctx, time.Hour) })
		s.write(3)
		require.ErrorContains(t, schedule.Status().Err, "late")
		_, err := schedule.Ranges(t.Context())
		require.ErrorIs(t, err, context.DeadlineExceeded)
		depose()
		require.NoError(t, schedule.Status().Err)
	})
}

// An open stream pins the history, which would fill the node's disk.
func TestAFileSystemThatHangsHoldsNoStream(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s, thaw := newSite(t), make(chan struct{})
		defer close(thaw)
		s.inject(func(_ context.Context, op string, do func() error) error {
			if op != "list" {
				<-thaw
			}
			return do()
		})
		var streams atomic.Int64
		endless := func(schedule *Schedule) {
			schedule.Node = streaming{s.model, func(w io.Writer) error {
				streams.Add(1)
				defer streams.Add(-1)
				_, err := io.Copy(w, rand.Reader)
				return err
			}}
		}
		_, depose := s.lead(time.Hour, endless)
		s.lead(time.Hour, endless)
		require.EqualValues(t, 2, streams.Load())
		depose()
		require.EqualValues(t, 1, streams.Load())
		pass(streamTimeout)
		require.Zero(t, streams.Load())
	})
}

func TestExtraFullBackupsAreLimitedAndRemoveNothing(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newSite(t)
		schedule, _ := s.lead(time.Hour)
		for range 2 * extraBurst {
			s.oldest.Store(s.index.Load() + 1)
			s.write(1)
		}
		require.Len(t, s.catalog(), extraBurst)
		require.ErrorContains(t, schedule.Status().Err, "once an hour")
	})
}

func TestBackupsContinueAfterManyDrops(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newSite(t)
		schedule, _ := s.lead(time.Hour)
		for range 2 * extraBurst {
			s.dropped.Store(s.index.Load() + 1)
			s.write(1)
		}
		require.NoError(t, schedule.Status().Err)
		require.Equal(t, s.index.Load(), s.catalog().Last().Header.Index)
	})
}

func TestAStoreThatKeepsNothingIsAnError(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newSite(t)
		s.inject(func(context.Context, string, func() error) error { return nil })
		schedule, _ := s.lead(time.Hour)
		pass(time.Minute)
		require.ErrorContains(t, schedule.Status().Err, "keeps its files")
	})
}

func TestABackupThatFailsLateBacksOff(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newSite(t)
		var tries atomic.Int64
		block := make([]byte, costlyBytes+1)
		s.lead(time.Hour, func(schedule *Schedule) {
			schedule.Store = fullDisk{s}
			schedule.Node = streaming{s.model, func(w io.Writer) error {
				tries.Add(1)
				_, err := w.Write(block)
				return err
			}}
		})
		pass(2 * time.Minute)
		require.EqualValues(t, 7, tries.Load()) // at 0, 1, 3, 7, 15, 31 and 63 s
	})
}

type fullDisk struct{ Store }

func (fullDisk) Put(_ context.Context, _ string, r io.Reader) error {
	io.Copy(io.Discard, r)
	return errors.New("no space")
}

// A new leader with another key begins an increment before it has found that it cannot read the
// chain. No single key can restore that increment, so it must not become the newest backup.
func TestANewChainBeginsAfterTheLastIncrementOfTheOldOne(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newSite(t)
		s.keys = fileKeys(t)
		_, depose := s.lead(time.Hour)
		depose()
		s.keys = fileKeys(t)
		s.index.Add(10)
		s.inject(func(ctx context.Context, op string, do func() error) error {
			if op == "open" {
				sleep.For(ctx, 100*time.Millisecond)
			}
			return do()
		})
		s.lead(time.Hour, func(schedule *Schedule) { schedule.Node = lateIncrements{s.model} })
		s.has("100 100-111 111")
	})
}

// lateIncrements is a Node whose increments begin after a pause, in which an entry is added.
type lateIncrements struct{ *model }

func (n lateIncrements) Backup(ctx context.Context, w io.Writer, o Options) (snapshot.Header, snapshot.Footer, error) {
	if o.Since != 0 {
		sleep.For(ctx, 500*time.Millisecond)
		n.index.Add(1)
	}
	return n.model.Backup(ctx, w, o)
}

// Writes continue while the increment before a full backup is uploaded.
func TestAFullBackupInAChainHoldsItsState(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newSite(t)
		s.lead(time.Minute, func(schedule *Schedule) { schedule.Increment = 45 * time.Second })
		pass(50 * time.Second)
		s.index.Add(10)
		s.inject(func(_ context.Context, op string, do func() error) error {
			if strings.HasPrefix(op, "put") {
				s.index.Add(1)
			}
			return do()
		})
		pass(15 * time.Second)
		require.Equal(t, "100 100-110 110", brief(s.catalog()))
		require.Zero(t, s.held.Load())
	})
}
