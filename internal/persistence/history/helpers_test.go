package history

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/testkit"
)

func TestMain(m *testing.M) { testkit.Main(m) }

var allKeys = []byte(keys.KVPrefix)

// testEngine is a History, and a Storage for it that has all versions in memory.
type testEngine struct {
	*History
	stop                 func()
	published, watermark atomic.Uint64

	mu       sync.Mutex
	versions map[string][]Write // by key, the oldest first
}

func openTest(t *testing.T, o Options) *testEngine {
	t.Helper()
	e := &testEngine{versions: map[string][]Write{}}
	e.open(t, o)
	return e
}

// open opens the history until stop is called or the test ends.
func (e *testEngine) open(t *testing.T, o Options) {
	t.Helper()
	o.Logger = hclog.NewNullLogger()
	closing, cancel := context.WithCancelCause(t.Context())
	h, err := Open(closing, e, o)
	require.NoError(t, err)
	e.History = h
	e.stop = sync.OnceFunc(func() {
		cancel(fs.ErrClosed)
		h.Close()
	})
	t.Cleanup(e.stop)
}

// put commits pairs of stored key and value, in order of key; an empty value deletes.
func put(t *testing.T, e *testEngine, index uint64, pairs ...string) {
	t.Helper()
	e.commit(Commit{Writes: e.write(index, pairs...)}, index)
}

// write is put without the history.
func (e *testEngine) write(index uint64, pairs ...string) (writes []Write) {
	for pair := range slices.Chunk(pairs, 2) {
		w := Write{Index: index, Key: []byte(pair[0]), Before: e.lastWrite(index-1, pair[0]).After}
		if pair[1] != "" {
			w.After.Value = []byte(pair[1])
		}
		writes = append(writes, w)
		e.mu.Lock()
		e.versions[pair[0]] = append(e.versions[pair[0]], w)
		e.mu.Unlock()
	}
	return writes
}

func (e *testEngine) commit(c Commit, index uint64) {
	e.Add(c, index)
	e.published.Store(index)
}

// checkpoint makes the history durable, and raises the GC watermark.
func (e *testEngine) checkpoint(t *testing.T) {
	t.Helper()
	require.NoError(t, e.Sync(t.Context(), e.Published()))
	e.watermark.Store(e.Published())
}

func (e *testEngine) lastWrite(index uint64, key string) Write {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, w := range slices.Backward(e.versions[key]) {
		if w.Index <= index {
			return w
		}
	}
	return Write{}
}

func (e *testEngine) state(index uint64) testState {
	return testState{e, index, max(index, e.Watermark())}
}
func (e *testEngine) reader(index uint64) Reader { return e.Reader(e.state(index)) }

func (e *testEngine) Published() uint64      { return e.published.Load() }
func (e *testEngine) Watermark() uint64      { return e.watermark.Load() }
func (e *testEngine) TemporaryBytes() int64  { return 0 }
func (e *testEngine) Newest() (State, error) { return e.state(e.Published()), nil }

func (e *testEngine) Record(index uint64, key []byte) ([]byte, uint64, error) {
	w := e.lastWrite(index, string(key))
	return w.After.Value, w.Index, nil
}

func (e *testEngine) Records(
	index uint64, prefix []byte, wanted func([]byte) bool, fn func(key, record []byte) error,
) error {
	e.mu.Lock()
	all := slices.Sorted(maps.Keys(e.versions))
	e.mu.Unlock()
	for _, key := range all {
		w := e.lastWrite(index, key)
		if w.After.Value == nil || !bytes.HasPrefix(w.Key, prefix) || !wanted(w.Key) {
			continue
		}
		if err := fn(w.Key, w.After.Value); err != nil {
			return err
		}
	}
	return nil
}

// testState reads the engine only at its base, and the rest from the history.
type testState struct {
	e           *testEngine
	index, base uint64
}

func (s testState) Index() uint64 { return s.index }
func (s testState) Base() uint64  { return s.base }
func (s testState) Close()        {}

func (s testState) At(index uint64) (State, error) {
	return s.e.state(index), s.e.reader(index).Check()
}

func (s testState) Get(key []byte) ([]byte, bool, error) {
	if w := s.e.lastWrite(s.base, string(key)); w.Index <= s.index {
		return w.After.Value, w.After.Value != nil, nil
	}
	return s.e.Reader(s).Get(key)
}

func (s testState) KV(key []byte) (*record.KV, error) {
	kv := new(record.KV)
	_, err := keys.Read(s, keys.KVKey(key), kv)
	return kv, err
}

func (s testState) Each(prefix, start []byte, _ bool, yield func(key, record []byte, version uint64) bool) error {
	merge, err := s.e.Reader(s).Merge(prefix, start)
	if err != nil {
		return err
	}
	more := true
	fn := func(key, record []byte, version uint64) error {
		more = more && yield(key, record, version)
		return nil
	}
	fromStart := func(key []byte) bool { return bytes.Compare(key, start) >= 0 }
	err = s.e.Records(s.base, prefix, fromStart, func(key, record []byte) error {
		return merge.Visit(key, record, s.e.lastWrite(s.base, string(key)).Index, fn)
	})
	return cmp.Or(err, merge.Finish(fn))
}

// requireState compares the users' keys at an index with a list such as "kv:a=1".
func requireState(t *testing.T, e *testEngine, index uint64, want ...string) {
	t.Helper()
	var got []string
	require.NoError(t, e.state(index).Each(allKeys, nil, true, func(key, record []byte, _ uint64) bool {
		single, _, err := e.state(index).Get(key)
		require.NoError(t, err)
		require.Equal(t, record, single)
		got = append(got, fmt.Sprintf("%s=%s", key, record))
		return true
	}))
	require.Equal(t, want, got, "at %d", index)
}
