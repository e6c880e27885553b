package sim

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/neogan74/konsul/fsm/fsmtest"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/snapshot"
)

func (c *checker) checkRead(r *read) {
	if !r.isServed() {
		return
	}
	switch {
	case !r.atTime.IsZero():
		c.checkTime(r)
	case r.at != 0 && r.index != r.at:
		c.report(r.call, "a read of the past names index %d", r.index)
	case r.at == 0 && (!r.stale || r.maxStale > 0):
		c.checkFresh(r.call, r.maxStale)
	}
	if r.maxStale > 0 && r.stalenessMS > r.maxStale.Milliseconds() {
		c.report(r.call, "a read reports a staleness of %d ms, which is above its max_stale", r.stalenessMS)
	}
	if r.changes {
		c.checkChanges(r)
		return
	}
	got, err := r.entries()
	if err != nil {
		c.report(r.call, "decoding the response: %v", err)
		return
	}
	if r.backup {
		c.checkRegistry(r.call)
	}
	if r.isPast() {
		for _, e := range got {
			c.checkNotDropped(r.call, r.index, e.Key, e.ModifyIndex)
		}
	}
	want := c.at(r.index).list(r.key)
	if !r.list && !r.backup {
		want = slices.DeleteFunc(want, func(e entry) bool { return e.Key != r.key })
	}
	if !slices.Equal(got, want) {
		c.report(r.call, "a read differs from the model at index %d: %s", r.index, firstDifference(got, want))
	}
}

// checkFresh checks that a read has every version that a client had seen at least maxStale before
// the read began.
func (c *checker) checkFresh(read *call, maxStale time.Duration) {
	if seen := c.seenBefore(read.sent - maxStale); read.index < seen.index {
		c.report(read, "a read is stale: it has index %d, but began %v after a client had seen index %d\n\t%v",
			read.index, read.sent-seen.at, seen.index, seen.call)
	}
}

// entries returns the keys in the response.
func (r *read) entries() ([]entry, error) {
	switch {
	case r.status != http.StatusOK:
		return nil, nil
	case r.backup:
		return entriesOfBackup(r.body)
	case r.list:
		var page struct{ Entries []entry }
		err := json.Unmarshal(r.body, &page)
		return page.Entries, err
	}
	var e entry
	err := json.Unmarshal(r.body, &e)
	return []entry{e}, err
}

// eachRecord calls visit for each record of a backup, and returns its header.
func eachRecord(file []byte, visit func(snapshot.Record) error) (snapshot.Header, error) {
	reader, err := snapshot.NewReader(bytes.NewReader(file))
	if err != nil {
		return snapshot.Header{}, err
	}
	for {
		r, err := reader.Next()
		if errors.Is(err, io.EOF) {
			return reader.Header(), nil
		}
		if err == nil {
			err = visit(r)
		}
		if err != nil {
			return snapshot.Header{}, err
		}
	}
}

func entriesOfBackup(file []byte) (entries []entry, err error) {
	header, err := eachRecord(file, func(r snapshot.Record) error {
		key, isKV := keys.UserKey(r.Key)
		if !isKV {
			return nil
		}
		kv := new(record.KV)
		if err := keys.DecodeRecord(r.Value, kv); err != nil {
			return err
		}
		entries = append(entries, entry{
			Key: string(key), Value: string(kv.Value), Flags: kv.Flags, Time: wallTime(kv.Time), Author: kv.Author,
			CreateIndex: kv.CreateIndex, ModifyIndex: kv.ModifyIndex, LockIndex: kv.LockIndex, Session: kv.Session,
		})
		return nil
	})
	if err != nil {
		return nil, err
	}
	if header.Keys != uint64(len(entries)) { // a restore would refuse it
		return nil, fmt.Errorf("the backup has %d keys, and its header says %d", len(entries), header.Keys)
	}
	return entries, nil
}

func entryOf(key string, kv fsmtest.KV) entry {
	return entry{
		Key: key, Value: kv.Value, Flags: kv.Flags, Time: wallTime(kv.Time), Author: kv.Author,
		CreateIndex: kv.Create, ModifyIndex: kv.Modify, LockIndex: kv.Lock, Session: kv.Session,
	}
}

// firstDifference describes the first item in which two lists differ.
func firstDifference[T comparable](got, want []T) string {
	for len(got) > 0 && len(want) > 0 && got[0] == want[0] {
		got, want = got[1:], want[1:]
	}
	first := func(list []T) string {
		if len(list) == 0 {
			return "nothing"
		}
		return fmt.Sprintf("%.300s", fmt.Sprintf("%+v", list[0]))
	}
	return fmt.Sprintf("it has %s where the model has %s", first(got), first(want))
}

// checkStream checks that a watch has sent exactly the changes of its prefix, in order, with a
// mark on the last of each index.
func (c *checker) checkStream(s *stream) {
	last := s.complete
	var got []event
	for _, e := range s.events {
		e.received, last = 0, max(last, e.index)
		got = append(got, e)
	}
	var want []event
	for _, v := range c.versions[c.after(s.from):c.after(last)] {
		if v.restored {
			c.report(s.call, "a watch has continued across the restore at index %d", v.index)
			return
		}
		want = append(want, v.events(s.prefix)...)
	}
	// The connection may have broken within the last index.
	for len(want) > len(got) && want[len(want)-1].index > s.complete {
		want = want[:len(want)-1]
	}
	if !slices.Equal(got, want) {
		c.report(s.call, "a watch differs from the model: %s", firstDifference(got, want))
	}
	wasRestored := slices.ContainsFunc(c.versions[c.after(s.complete):], func(v version) bool { return v.restored })
	if s.ending == "reset" && !wasRestored {
		c.report(s.call, "a watch has ended with reset, but there is no restore after index %d", s.complete)
	}
}

func (v *version) events(prefix string) (events []event) {
	for _, change := range v.changes {
		if change.Service != "" || !strings.HasPrefix(change.Key, prefix) {
			continue
		}
		e := event{index: v.index, deleted: change.Deleted, entry: entryOf(change.Key, v.keys[change.Key])}
		if change.Deleted {
			e.entry = entry{Key: change.Key, ModifyIndex: v.index, Time: wallTime(change.Time), Author: change.Author}
		}
		events = append(events, e)
	}
	if len(events) > 0 {
		events[len(events)-1].last = true
	}
	return events
}

// checkStates checks that the copy of a prefix has had only states of the model, in order.
func (c *checker) checkStates(p *prefixStates) {
	for _, start := range p.starts {
		c.checkFresh(start, 0)
	}
	var last uint64
	for _, s := range p.states {
		if s.index < last {
			c.report(p.call, "the copy of a prefix has gone back from index %d to %d", last, s.index)
		}
		last = s.index
		want := c.at(s.index).list(p.prefix)
		if !slices.Equal(s.entries, want) {
			c.report(p.call, "the copy of a prefix differs from the model at index %d: %s",
				s.index, firstDifference(s.entries, want))
			return
		}
	}
}

// checkKeyStates checks that WatchKey has yielded only states of the model, in order and each once.
// They have no index, so each is matched with the earliest version that is possible.
func (c *checker) checkKeyStates(k *keyStates) {
	rest := c.between(c.seenBefore(k.sent).index, math.MaxUint64)
	for i, e := range k.states {
		found := slices.IndexFunc(rest, func(v version) bool { return entryOf(k.key, v.keys[k.key]) == e })
		isRepeated := i > 0 && e == k.states[i-1]
		if found < 0 || isRepeated {
			c.report(k.call, "WatchKey has yielded no new state of the model since index %d: %.300s",
				rest[0].index, fmt.Sprintf("%+v", e))
			return
		}
		rest = rest[found:]
	}
}

// list returns the entries with a prefix, in the order of their keys.
func (v *version) list(prefix string) (entries []entry) {
	for _, key := range slices.Sorted(maps.Keys(v.keys)) {
		if strings.HasPrefix(key, prefix) {
			entries = append(entries, entryOf(key, v.keys[key]))
		}
	}
	return entries
}
