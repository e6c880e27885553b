package mvcc

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/neogan74/konsul/internal/persistence/history"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/persistence/store"
)

// History returns the engine's history: its reach, its changes, and copies between members. Only
// the DB adds to it and closes it.
func (db *DB) History() *history.History { return db.history }

func (db *DB) openHistory(eng *engineDir) error {
	start, dropped, err := db.historyStart(eng)
	if err != nil {
		return err
	}
	db.history, err = history.Open(db.closing, historyStorage{db}, history.Options{
		Limits:        db.opts.History.Limits,
		Root:          db.store.Root(),
		EncryptionKey: db.opts.EncryptionKey,
		Start:         start,
		Logger:        db.log,
		Observe:       func(begin time.Time, err error) { db.metrics.observe(opChanges, begin, err) },
	})
	if err != nil {
		return err
	}
	db.history.DropPrefixes(dropped)
	return nil
}

// historyStart reads the index before which no node may keep a history, and the prefixes whose
// history begins later.
func (db *DB) historyStart(eng *engineDir) (uint64, []history.DroppedPrefix, error) {
	eng.Retain()
	v := db.newView(eng, eng.Pin())
	defer v.Close()
	reset, resetErr := v.LastReset()
	annotation, annotationErr := keys.ReadAnnotation(v)
	var dropped record.Dropped
	_, droppedErr := keys.Read(v, keys.DroppedKey(), &dropped)
	start := max(reset.GetIndex(), annotation.GetDroppedAt())
	return start, droppedPrefixes(&dropped), cmp.Or(resetErr, annotationErr, droppedErr)
}

func droppedPrefixes(dropped *record.Dropped) (all []history.DroppedPrefix) {
	for _, d := range dropped.Prefixes {
		all = append(all, history.DroppedPrefix{Prefix: d.Prefix, Index: d.Index})
	}
	return all
}

// SetDropped replaces the list of the prefixes whose history was dropped, so that the commit hides
// their changes. The caller must neither change the list nor roll the entry back afterwards.
func (t *Tx) SetDropped(dropped *record.Dropped) error {
	value, err := keys.EncodeRecord(dropped)
	if err != nil {
		return fmt.Errorf("encoding the dropped prefixes: %w", err)
	}
	t.Set(keys.DroppedKey(), value)
	if t.index > t.u.engine.Published() { // a replay must not bring back an older list
		t.u.dropped = dropped
	}
	return nil
}

// forHistory returns the changes of an Update that have a history and are new. A replay repeats the
// others.
func (u *Update) forHistory() (c history.Commit) {
	if u.db.opts.History.Off {
		return c
	}
	c.Format = u.Format
	published := u.engine.Published()
	for i, w := range u.writes {
		if w.index > published && u.db.history.Covers(w.key) {
			c.Writes = append(slices.Grow(c.Writes, len(u.writes)-i), history.Write{
				Index: w.index, Key: w.key, Annotation: w.annotation, DeletedPrefix: w.deletedPrefix,
				Before: history.Record{Value: w.before.value, Omitted: w.before.omitted},
				After:  history.Record{Value: w.value, Omitted: w.omitted},
			})
		}
	}
	if u.rangeAt > published {
		c.Ranges, c.RangeAt, c.RangeAnnotation = u.ranges, u.rangeAt, u.annotation
	}
	return c
}

// historyStorage is a DB as a history.Storage.
type historyStorage struct{ *DB }

// TemporaryBytes implements history.Storage.
func (e historyStorage) TemporaryBytes() int64 { return e.store.TemporaryBytes() }

// Newest implements history.Storage.
func (e historyStorage) Newest() (history.State, error) {
	v, err := e.View()
	return historyState{v}, err
}

// Record implements history.Storage.
func (e historyStorage) Record(index uint64, key []byte) ([]byte, uint64, error) {
	eng, err := e.acquire()
	if err != nil {
		return nil, 0, err
	}
	defer eng.Release()
	if index == eng.Published() {
		state, hit := eng.cache.get(key, index)
		if hit && state.found && state.omitted == 0 {
			return state.value, state.since, nil
		}
	}
	disk := eng.Read(index)
	defer disk.Close()
	record, found, err := disk.Get(key)
	if err != nil || !found {
		return nil, 0, err
	}
	return record.Value, record.Version, nil
}

// Records implements history.Storage.
func (e historyStorage) Records(
	index uint64, prefix []byte, wanted func([]byte) bool, fn func(key, record []byte) error,
) error {
	eng, err := e.acquire()
	if err != nil {
		return err
	}
	defer eng.Release()
	disk := eng.Read(index)
	defer disk.Close()
	return disk.Walk(prefix, func(item store.Item) error {
		if !wanted(item.Key()) {
			return nil
		}
		return item.Record(func(record []byte) error { return fn(item.Key(), record) })
	})
}

// historyState is a View as a history.State.
type historyState struct{ *View }

// Base implements history.State.
func (s historyState) Base() uint64 { return s.disk.Index() }

// At implements history.State.
func (s historyState) At(index uint64) (history.State, error) {
	v, err := s.at(index)
	return historyState{v}, err
}

// Each implements history.State.
func (s historyState) Each(
	prefix, start []byte, values bool, yield func(key, record []byte, version uint64) bool,
) error {
	return s.scan(prefix, start, values, func(key, record []byte, version uint64) error {
		if !yield(key, record, version) {
			return ErrStop
		}
		return nil
	})
}
