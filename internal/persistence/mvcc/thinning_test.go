package mvcc

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/logformat"
	"github.com/neogan74/konsul/internal/persistence/changelog"
	"github.com/neogan74/konsul/internal/persistence/history"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/snapshot"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

const thinnedLimit = 256 << 10

// writer applies entries as the state machine does, and remembers them.
type writer struct {
	t   *testing.T
	db  *DB
	now time.Time
	// format is that of the log for the next entries.
	format uint32
	// edits has the entry of each index, and present the records.
	edits   []edit
	present map[string]*record.KV
}

// edit is an entry. An empty value deletes.
type edit struct {
	author, message string
	values          map[string]string
	ttl             bool
	deletePrefix    string
	time            time.Time
}

func newWriter(t *testing.T, limits history.Limits) *writer {
	t.Helper()
	limits.MinBytes = thinnedLimit
	db := openTest(t, Options{
		Dir:     t.TempDir(),
		Badger:  small,
		History: History{NoWatermarkDelay: true, Limits: limits},
	})
	w := &writer{
		t:       t,
		db:      db,
		now:     time.Now().Truncate(time.Second),
		format:  logformat.Newest,
		edits:   []edit{{}},
		present: map[string]*record.KV{},
	}
	w.set("", "first", "1")
	return w
}

func (w *writer) set(author, key, value string) uint64 {
	return w.apply(edit{author: author, values: map[string]string{key: value}})
}

func (w *writer) setWithTTL(author, key, value string) uint64 {
	return w.apply(edit{author: author, ttl: true, values: map[string]string{key: value}})
}

func (w *writer) random(size int) string { return string(randomBytes(uint64(len(w.edits)), size)) }

func (w *writer) apply(e edit) uint64 {
	index := uint64(len(w.edits))
	if index%3 == 0 { // so some entries share an annotation
		w.now = w.now.Add(time.Millisecond)
	}
	e.time = w.now
	u := w.db.NewUpdate(index)
	u.Format = w.format
	tx := u.At(index)
	annotation := &record.Annotation{Time: record.WallMicros(e.time), Message: e.message}
	if e.deletePrefix != "" {
		require.NoError(w.t, tx.DeleteRange([]byte(e.deletePrefix)))
		e.values = w.state(e.deletePrefix, index-1)
		for key := range e.values {
			e.values[key] = ""
		}
	}
	for key, value := range e.values {
		if value == "" {
			annotation.Author = e.author
			tx.Delete(keys.KVKey([]byte(key)))
			delete(w.present, key)
			continue
		}
		kv := &record.KV{
			Value:       []byte(value),
			CreateIndex: index,
			ModifyIndex: index,
			Time:        annotation.Time,
			Author:      e.author,
		}
		if old := w.present[key]; old != nil {
			kv.CreateIndex = old.CreateIndex
		}
		if e.ttl {
			kv.Deadline = 1
		}
		w.present[key] = kv
		stored, err := keys.EncodeRecord(kv)
		require.NoError(w.t, err)
		tx.Set(keys.KVKey([]byte(key)), stored)
	}
	require.NoError(w.t, tx.Annotate(annotation))
	_, err := u.Commit(index)
	require.NoError(w.t, err)
	w.edits = append(w.edits, e)
	return index
}

func (w *writer) thin() {
	advanceWatermark(w.t, w.db)
	require.NoError(w.t, w.db.history.Purge(w.t.Context()))
}

// flood writes a key until its changes have three times the limit.
func (w *writer) flood(key string) {
	for i := range 3 * thinnedLimit / 1000 {
		w.set("", key, w.random(1000))
		if i%100 == 0 {
			w.thin()
		}
	}
	w.thin()
}

// state returns the keys with a prefix at an index.
func (w *writer) state(prefix string, index uint64) map[string]string {
	state := map[string]string{}
	for _, e := range w.edits[:index+1] {
		maps.Copy(state, e.values)
	}
	maps.DeleteFunc(state, func(key, value string) bool { return value == "" || !strings.HasPrefix(key, prefix) })
	return state
}

func (w *writer) value(key string, index uint64) string {
	for _, e := range slices.Backward(w.edits[:index+1]) {
		if value, written := e.values[key]; written {
			return value
		}
	}
	return ""
}

func report(t *testing.T, db *DB) history.Report {
	t.Helper()
	r, err := db.history.Report()
	require.NoError(t, err)
	return r
}

func listAt(db *DB, prefix string, index uint64) (map[string]string, error) {
	v, err := db.ViewAt(index)
	if err != nil {
		return nil, err
	}
	defer v.Close()
	state := map[string]string{}
	return state, v.Scan(keys.KVKey([]byte(prefix)), nil, func(key, stored []byte) error {
		kv, err := keys.DecodeKV(stored)
		state[string(key[len(keys.KVPrefix):])] = string(kv.GetValue())
		return err
	})
}

func keyAt(db *DB, key string, index uint64) (string, error) {
	stored, err := valueAt(db, keys.KVPrefix+key, index)
	if err != nil || stored == "" {
		return "", err
	}
	kv, err := keys.DecodeKV([]byte(stored))
	return string(kv.GetValue()), err
}

func (w *writer) changed(index uint64, partial bool) (changed []string, err error) {
	v, err := w.db.ViewAt(index)
	require.NoError(w.t, err)
	defer v.Close()
	err = v.Changed(w.t.Context(), history.EntryOptions{Partial: partial}, func(c history.KeyChange) error {
		changed = append(changed, string(c.Key))
		return nil
	})
	return changed, err
}

// requireUndo checks that the history has all that the log and the undo of an entry need.
func (w *writer) requireUndo(index uint64) {
	w.t.Helper()
	e := w.edits[index]
	changed, err := w.changed(index, false)
	require.NoError(w.t, err, "entry %d", index)
	require.Equal(w.t, slices.Sorted(maps.Keys(e.values)), changed)
	for _, key := range changed {
		for _, at := range []uint64{index - 1, index} {
			got, err := keyAt(w.db, key, at)
			require.NoError(w.t, err)
			require.Equal(w.t, w.value(key, at), got)
		}
	}
	v := w.db.mustView(w.t)
	defer v.Close()
	got := readLog(w.t, v, history.LogOptions{After: history.LogPosition{Index: index + 1}}, 1)[0]
	require.Equal(w.t, []any{index, e.author, e.message, record.WallMicros(e.time)}, []any{
		got.Index, got.Author, got.Message, got.Time,
	})
}

// requireRightOrRefused reads the past at an index, and at its time.
func (w *writer) requireRightOrRefused(index uint64, key string) {
	w.t.Helper()
	v := w.db.mustView(w.t)
	defer v.Close()
	e := w.edits[index]
	annotation, err := v.Annotation(index)
	require.NoError(w.t, err)
	if annotation != nil {
		require.Equal(w.t, []any{e.message, record.WallMicros(e.time)}, []any{annotation.Message, annotation.Time})
	}
	estimate, err := v.IndexAt(e.time)
	require.NoError(w.t, err)
	exact := min(index/3*3+2, v.Index())
	for _, at := range [][2]uint64{{index, index}, {estimate, exact}} {
		for _, key := range append(slices.Collect(maps.Keys(e.values)), key) {
			got, err := keyAt(w.db, key, at[0])
			if err != nil {
				require.ErrorIs(w.t, err, ErrCompacted)
				continue
			}
			require.Equal(w.t, w.value(key, at[1]), got, "%s at %d", key, at)
		}
	}
}

// requireListRightOrRefused also checks that a refusal names the oldest index that works.
func (w *writer) requireListRightOrRefused(prefix string, index uint64) {
	w.t.Helper()
	got, err := listAt(w.db, prefix, index)
	if err != nil {
		var refusal *CompactedError
		require.ErrorAs(w.t, err, &refusal)
		index = refusal.Oldest
		_, err = listAt(w.db, prefix, index-1)
		require.ErrorIs(w.t, err, ErrCompacted)
		got, err = listAt(w.db, prefix, index)
		require.NoError(w.t, err)
	}
	require.True(w.t, maps.Equal(w.state(prefix, index), got), "%q at %d", prefix, index)
}

// newNode returns a node that gets a snapshot, and copies the history from others.
func (w *writer) newNode(limit int64, others ...*DB) *DB {
	db := openTest(w.t, Options{
		Dir:     w.t.TempDir(),
		Badger:  small,
		History: History{Limits: history.Limits{MinBytes: limit}},
	})
	_, err := db.Replace(w.t.Context(), bytes.NewReader(takeSnapshot(w.t, w.db, w.db.Published(), snapshot.Header{})))
	require.NoError(w.t, err)
	var members []changelog.Fetch
	for _, other := range others {
		members = append(members, func(request []byte) ([]byte, error) {
			return other.history.Serve(w.t.Context(), request)
		})
	}
	db.history.Fill(members)
	return db
}

func TestANewNodePrefersTheMemberWithMoreHistory(t *testing.T) {
	t.Parallel()
	w := newWriter(t, history.Limits{})
	for i := range 100 {
		w.set("", fmt.Sprint("config/", i), w.random(1000))
	}
	w.flood("status")
	tight := w.newNode(thinnedLimit/4, w.db)
	require.True(t, report(t, tight).Shortened)
	require.Zero(t, report(t, w.newNode(thinnedLimit, tight, w.db)).QuietOldest)
	require.Zero(t, report(t, w.newNode(thinnedLimit, tight)).First, "a thin history is better than none")
}

func TestQuietChangesOutliveBusyOnes(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		write func(w *writer, i int)
		// rare means that the other writes are hours apart, so they are quiet too, and do not fit.
		rare bool
	}{
		"a busy key in the folder": {write: func(w *writer, _ int) { w.set("ann", "app/status", w.random(1000)) }},
		"a busy key in each folder": {
			write: func(w *writer, i int) { w.set("ann", fmt.Sprintf("app/%d/status", i%3), w.random(1000)) },
		},
		// From format 7 on, new keys fill the history only with values too small to be omitted.
		"keys with a TTL in the folder in format 6": {write: func(w *writer, i int) {
			w.format = logformat.First
			w.setWithTTL("ann", fmt.Sprintf("app/%04d", i), w.random(900))
		}},
		"keys with a TTL in the folder": {write: func(w *writer, i int) {
			w.setWithTTL("ann", fmt.Sprintf("app/%04d", i), w.random(900))
			w.setWithTTL("ann", fmt.Sprintf("app/small%04d", i), w.random(450))
		}},
		"a queue in the folder": {write: func(w *writer, i int) {
			w.set("ann", fmt.Sprintf("app/%04d", i), w.random(900))
			w.set("ann", fmt.Sprintf("app/%04d", i), "")
		}},
		"long messages": {write: func(w *writer, i int) {
			w.apply(edit{
				author:  "eve",
				message: fmt.Sprintf("%x", w.random(500)),
				values:  map[string]string{"app/x": fmt.Sprint(i)},
			})
		}},
		"new folders below a prefix": {
			rare:  true,
			write: func(w *writer, i int) { w.set("ann", fmt.Sprintf("scratch/%d/x", i), w.random(900)) },
		},
		"another author in new top folders": {
			rare:  true,
			write: func(w *writer, i int) { w.set("eve", fmt.Sprintf("%d/x", i), w.random(900)) },
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newWriter(t, history.Limits{})
			w.set("ann", "app/old", "1")
			w.now = w.now.Add(2 * time.Hour)
			quiet := []uint64{
				w.set("ann", "app/old", "2"), w.set("ann", "app/old", ""), w.set("ann", "app/new", "1"),
				w.set("ann", "app/new", ""),
			}
			w.set("ann", "app/db", "first")
			w.now = w.now.Add(2 * time.Hour)
			for i := range testkit.Size(4, 8) * thinnedLimit / 1000 {
				if test.rare {
					w.now = w.now.Add(2 * time.Hour)
				}
				test.write(w, i)
				if i%100 == 0 {
					values := map[string]string{"app/db": fmt.Sprint(i), fmt.Sprint("config/", i%300): fmt.Sprint(i)}
					quiet = append(quiet, w.apply(edit{
						author:  "ann",
						message: strings.Repeat("why", i%200/100),
						values:  values,
					}))
					w.thin()
					require.LessOrEqual(t, w.db.history.Size(), int64(thinnedLimit))
					require.Less(t, len(historyFiles(w.db.opts.Dir)), 40)
				}
			}
			check := func() {
				r := report(t, w.db)
				require.Greater(t, r.Oldest, w.db.Published()/2)
				require.Equal(t, test.rare, r.Shortened)
				require.Equal(t, test.rare, r.QuietOldest > 0)
				for _, index := range quiet {
					w.requireUndo(index)
					for near := index; near < index+6; near++ {
						w.requireRightOrRefused(near, "app/db")
					}
				}
				w.requireListRightOrRefused("app/", quiet[5])
				config, err := listAt(w.db, "config/", quiet[5])
				require.NoError(t, err)
				require.Equal(t, w.state("config/", quiet[5]), config)
			}
			w.thin()
			check()
			w.db = w.newNode(thinnedLimit, w.db)
			check()
		})
	}
}

func TestAQuietChangeOfAKeyThatAnotherAuthorFloods(t *testing.T) {
	t.Parallel()
	w := newWriter(t, history.Limits{})
	var quiet []uint64
	for range 3 {
		quiet = append(quiet, w.set("ann", "key", "repaired"))
		w.flood("key")
	}
	for _, index := range quiet {
		w.requireUndo(index)
		for near := index; near < index+9; near++ {
			w.requireRightOrRefused(near, "key")
		}
	}
}

func TestTheOldestQuietChangesGoFirst(t *testing.T) {
	t.Parallel()
	w := newWriter(t, history.Limits{})
	byHand := w.set(record.StatedAuthor("ann"), "prod/state", "1")
	w.set(record.StatedAuthor("terraform"), "prod/note", "1")
	w.now = w.now.Add(2 * time.Hour)
	note := w.set(record.StatedAuthor("terraform"), "prod/note", "2")
	changes := map[string][]uint64{}
	for run := range 120 {
		w.now = w.now.Add(2 * time.Hour)
		for i, key := range []string{"dev/state", "test/state", "prod/state"} {
			changes[key] = append(changes[key], w.set(record.StatedAuthor("terraform"), key, w.random(300+200*i)))
		}
		if run%7 == 0 {
			w.thin()
		}
	}
	for key, indexes := range changes {
		kept := ""
		for _, index := range indexes[1:] { // the first is smaller, and so in another group
			_, err := w.changed(index, false)
			kept += map[bool]string{true: "x", false: "."}[err == nil]
		}
		require.Regexp(t, `^\.*x{20,}$`, kept, key)
	}
	w.requireUndo(byHand)
	w.requireUndo(note)
	require.Equal(t, &changelog.Overflow{Author: "terraform (unverified)", Folder: []byte("prod/")},
		report(t, w.db).Overflow)
}

func TestNoiseStaysHiddenAfterARestartAndOnANewNode(t *testing.T) {
	t.Parallel()
	w := newWriter(t, history.Limits{})
	for i := range 30 {
		w.set("", "status", fmt.Sprint(i))
	}
	w.thin()
	require.NoError(t, w.db.Close())
	w.db = openTest(t, w.db.opts)
	w.set("", "status", "later")
	for _, db := range []*DB{w.db, w.newNode(thinnedLimit, w.db)} {
		require.Len(t, readLog(t, db.mustView(t), history.LogOptions{Noise: func(string, []byte) {}}, 10), 1)
	}
}

func TestAnEntryThatLostChangesIsPartial(t *testing.T) {
	t.Parallel()
	w := newWriter(t, history.Limits{})
	w.flood("m")
	for _, quiet := range [][]string{{"a"}, {"z"}, {"b", "y"}} {
		values := map[string]string{"m": "busy"}
		for _, key := range quiet {
			values[key] = "quiet"
		}
		index := w.apply(edit{values: values})
		w.flood("m")
		_, err := w.changed(index, false)
		require.Equal(t, &CompactedError{Oldest: report(t, w.db).Oldest, Partial: true}, err)
		changed, err := w.changed(index, true)
		require.NoError(t, err)
		require.Equal(t, quiet, changed)
		_, err = w.changed(index+1, true)
		require.ErrorIs(t, err, ErrCompacted, "nothing is left of this entry")
	}
}

func TestTheDeletionOfAPrefixWithABusyKeyStaysWhole(t *testing.T) {
	t.Parallel()
	w := newWriter(t, history.Limits{})
	w.set("", "app/db", "1")
	w.apply(edit{ttl: true, values: map[string]string{"app/lease": "1"}})
	w.flood("app/status")
	index := w.apply(edit{deletePrefix: "app/"})
	w.flood("app/status")
	w.requireUndo(index)
}

func TestALargeDeletionTakesNoEarlierChangeWithIt(t *testing.T) {
	testkit.Long(t)
	for name, fits := range map[string]bool{"with space": true, "without space": false} {
		bubble.Run(t, name, func(t *testing.T) {
			limits := history.Limits{Grace: 5 * time.Second}
			if !fits {
				limits.Spare = func(int64) int64 { return 0 }
			}
			w := newWriter(t, limits)
			earlier := w.set("", "config/db", "1")
			const size = 5 << 20
			for i := range 320 {
				w.set("", fmt.Sprint("data/", i), w.random(size/320))
			}
			w.thin()
			require.Equal(t, fits, w.db.history.UndoRoom() > size)
			index := w.apply(edit{author: "ann", deletePrefix: "data/"})
			w.flood("status")
			if fits {
				w.requireUndo(index)
			} else {
				require.Less(t, w.db.history.Size(), int64(4<<20))
			}
			time.Sleep(limits.Grace)
			w.thin()
			require.Less(t, w.db.history.Size(), int64(thinnedLimit))
			_, err := w.changed(index, false)
			require.ErrorIs(t, err, ErrCompacted)
			w.requireUndo(earlier)
			_, err = listAt(w.db, "config/", earlier-1)
			require.NoError(t, err)
		})
	}
}

func TestATimeSelectsNoWrongStateOfTheRegistry(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		db := openTest(t, Options{InMemory: true, Badger: small, History: smallHistory})
		churn(t, db, "kv:a", 100)
		putAnnotated(t, db, "svc:web/1", "first")
		then := time.Now()
		churn(t, db, "kv:a", 200)
		index, err := db.mustView(t).IndexAt(then)
		require.NoError(t, err)
		require.Less(t, index, uint64(101))
		requireCompactedAt(t, db, "svc:web/1", index)
	})
}

func TestRegistryAtNeedsOnlyTheLogOfTheRegistry(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		db := openTest(t, Options{InMemory: true, Badger: small, History: smallHistory})
		churn(t, db, "kv:a", 100)
		putAnnotated(t, db, "svc:web/1", "first")
		index := db.Published()
		churn(t, db, "kv:a", 200)
		putAnnotated(t, db, "svc:web/1", "second")
		applyLimits(t, db)
		read := func() (value []byte, getErr, scanErr error) {
			v, err := db.RegistryAt(index)
			require.NoError(t, err)
			defer v.Close()
			value, _, getErr = v.Get([]byte("svc:web/1"))
			return value, getErr, v.Scan([]byte("svc:"), nil, func(_, scanned []byte) error {
				require.Equal(t, "first", string(scanned))
				return nil
			})
		}
		value, getErr, scanErr := read()
		require.NoError(t, getErr)
		require.NoError(t, scanErr)
		require.Equal(t, "first", string(value))

		churn(t, db, "svc:web/1", 200)
		_, getErr, scanErr = read()
		require.ErrorIs(t, getErr, ErrCompacted)
		require.ErrorIs(t, scanErr, ErrCompacted)
	})
}

func TestALogReadsOnlyASampleOfTheNoise(t *testing.T) {
	t.Parallel()
	w := newWriter(t, history.Limits{})
	const items = 20_000
	for batch := range 21 {
		values := map[string]string{}
		for i := range 1 + batch/20*items { // the first 20 make the folder busy
			values[fmt.Sprint("sessions/", batch, "-", i)] = "x"
		}
		w.apply(edit{ttl: true, values: values})
	}
	read := 0
	o := history.LogOptions{Noise: func(string, []byte) { read++ }}
	require.Len(t, readLog(t, w.db.mustView(t), o, 10), 1)
	require.Less(t, read, items/20)
}

func TestADropInASnapshotReplacesAnEarlierOne(t *testing.T) {
	t.Parallel()
	drop := func(db *DB, index uint64) {
		u := db.NewUpdate(index)
		require.NoError(t, u.At(index).SetDropped(&record.Dropped{
			Prefixes: []*record.DroppedPrefix{{Prefix: []byte("a"), Index: index}},
		}))
		_, err := u.Commit(index)
		require.NoError(t, err)
	}
	leader := openTest(t, Options{InMemory: true, Badger: small})
	follower := openTest(t, Options{InMemory: true, Badger: small})
	drop(follower, 1)
	drop(leader, 5)
	_, err := follower.Replace(t.Context(), bytes.NewReader(takeSnapshot(t, leader, 5, snapshot.Header{})))
	require.NoError(t, err)
	put(t, follower, 6, "kv:b", "1")
	require.EqualValues(t, 5, follower.history.LastDrop())
}
