package mvcc

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

// noDelay makes the GC watermark follow each checkpoint.
var noDelay = History{NoWatermarkDelay: true}

// filled has entries 1 to n, durable; entry i writes kv:k<i mod 10>.
func filled(t *testing.T, o Options, n uint64) *DB {
	t.Helper()
	db := openTest(t, o)
	for i := uint64(1); i <= n; i++ {
		put(t, db, i, fmt.Sprintf("kv:k%d", i%10), fmt.Sprint(i))
	}
	if err := db.MakeDurable(context.Background(), n); err != nil {
		t.Fatal(err)
	}
	return db
}

func TestWatermarkFollowsTheCheckpoint(t *testing.T) {
	t.Parallel()
	db := filled(t, Options{InMemory: true, Badger: small, History: noDelay}, 100)
	put(t, db, 101, "kv:a", "not durable")
	for _, step := range []struct{ checkpoint, want uint64 }{{0, 0}, {40, 40}, {20, 40}, {1000, 100}} {
		db.AdvanceWatermark(step.checkpoint)
		require.Equal(t, step.want, db.Watermark(), "after checkpoint %d", step.checkpoint)
	}
}

func TestTheWatermarkIsOneToTwoPeriodsBehind(t *testing.T) {
	testkit.Long(t)
	bubble.Run(t, "few writes", func(t *testing.T) {
		db := openTest(t, Options{InMemory: true, Badger: small})
		time.Sleep(maxWatermarkDelay - rateEvery)
		put(t, db, 1, "kv:a", "v")
		advanceWatermark(t, db)
		time.Sleep(maxWatermarkDelay)
		require.Zero(t, db.Watermark())
		time.Sleep(3 * rateEvery)
		require.EqualValues(t, 1, db.Watermark(), "the watermark needs no further checkpoint")
	})
	bubble.Run(t, "many writes", func(t *testing.T) {
		db := openTest(t, Options{InMemory: true, Badger: small})
		const perPeriod = 25 // half of them have delayBytes
		value := strings.Repeat("v", 2*delayBytes/perPeriod)
		for index := uint64(1); index <= 3*perPeriod; index++ {
			time.Sleep(minWatermarkDelay / perPeriod)
			put(t, db, index, "kv:a", value)
			advanceWatermark(t, db)
			require.GreaterOrEqual(t, index-db.Watermark(), min(index, perPeriod-1))
			require.LessOrEqual(t, index-db.Watermark(), uint64(2*perPeriod+1))
		}
	})
}

func TestAHotKeyEndsTheDelayOfTheWatermark(t *testing.T) {
	t.Parallel()
	db := openTest(t, Options{InMemory: true, Badger: small, History: History{KeyMemory: 8 << 10}})
	reader := db.mustView(t)
	for index := uint64(1); index <= 20; index++ {
		put(t, db, index, "kv:hot", strings.Repeat("v", 1000))
	}
	advanceWatermark(t, db)
	require.True(t, db.HotKeys()([]byte("kv:hot")))
	require.False(t, db.HotKeys()([]byte("kv:other")))
	reader.Close()
	advanceWatermark(t, db)
	require.Nil(t, db.HotKeys())
	require.Zero(t, db.history.Oldest(allKeys), "the history was cut")
}

func TestOpenReadersHoldTheWatermark(t *testing.T) {
	t.Parallel()
	db := filled(t, Options{Dir: t.TempDir(), Badger: small, History: noDelay}, 100)
	old := mustDigest(t, db, 30)
	view, err := db.ViewAt(30)
	if err != nil {
		t.Fatal(err)
	}
	second, err := db.ViewAt(30)
	if err != nil {
		t.Fatal(err)
	}
	snap, err := db.Snapshot(60)
	if err != nil {
		t.Fatal(err)
	}
	for _, step := range []struct {
		close func()
		want  uint64
	}{{func() {}, 30}, {view.Close, 30}, {view.Close, 30}, {second.Close, 60}, {snap.Close, 90}} {
		step.close()
		db.AdvanceWatermark(90)
		if err := db.engine.Load().Badger().Flatten(1); err != nil {
			t.Fatal(err)
		}
		if got := db.Watermark(); got != step.want {
			t.Fatalf("watermark %d, want %d", got, step.want)
		}
		if step.want == 30 && mustDigest(t, db, 30) != old {
			t.Fatal("a held state changed")
		}
	}
	var compacted *CompactedError
	_, err = db.RecentViewAt(89)
	if !errors.As(err, &compacted) || compacted.Oldest != 90 || !errors.Is(err, ErrCompacted) {
		t.Fatal(err)
	}
	if _, err := db.Snapshot(89); !errors.Is(err, ErrCompacted) {
		t.Fatal(err)
	}
	if _, _, err := db.Digest(context.Background(), 89); !errors.Is(err, ErrCompacted) {
		t.Fatal(err)
	}
}

func TestWatermarkSurvivesReopening(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	db := filled(t, Options{Dir: dir, Badger: small, History: noDelay}, 100)
	put(t, db, 101, "kv:a", "1")
	db.AdvanceWatermark(91)
	if err := db.Close(); err != nil {
		t.Fatal(err)
	}
	db = openTest(t, Options{Dir: dir, Badger: small, History: noDelay})
	if db.Watermark() != 91 || db.DurableIndex() != 100 || db.Published() != 100 || db.MaxVersion() != 101 {
		t.Fatal(db.Watermark(), db.DurableIndex(), db.Published(), db.MaxVersion())
	}
	// What these entries read may be gone: an error, or the replicas would diverge.
	u := db.NewUpdate(91)
	u.At(91)
	if _, err := u.Commit(91); !errors.Is(err, ErrCompacted) {
		t.Fatal(err)
	}
}

func TestChangedSinceBeforeTheHistory(t *testing.T) {
	t.Parallel()
	db := filled(t, Options{Dir: t.TempDir(), Badger: small, History: noDelay}, 100)
	put(t, db, 101, "kv:gone", "x")
	put(t, db, 102, "kv:gone", "")
	dropHistoryAt(t, db, 120)
	for i := uint64(121); i <= 130; i++ {
		put(t, db, i, "kv:other", "x")
	}
	advanceWatermark(t, db)
	for _, c := range []struct {
		key   string
		exact bool
		after uint64
		want  bool
		err   error
	}{
		{"kv:k5", true, 50, true, nil},  // written at 95
		{"kv:k5", true, 95, false, nil}, // it exists, and its version is enough
		{"kv:other", true, 10, true, nil},
		{"kv:gone", true, 110, false, ErrCompacted}, // it cannot be known
		{"kv:nobody", true, 119, false, ErrCompacted},
		{"kv:nobody", true, 120, false, nil},
		{"kv:k", false, 119, false, ErrCompacted},
		{"kv:k", false, 120, false, nil},
		{"kv:", false, 125, true, nil},
		{"kv:", false, 130, false, nil},
		{"kv:", false, 1 << 40, false, nil},
	} {
		got, err := db.ChangedSince(context.Background(), []byte(c.key), c.exact, c.after)
		if got != c.want || !errors.Is(err, c.err) {
			t.Errorf("%+v: %v, %v", c, got, err)
		}
	}
}
