package store

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/neogan74/konsul/internal/clock/sleep"
	"github.com/neogan74/konsul/internal/persistence/blobs"
)

// This file decides when blobs are collected, and how much garbage stays; see "Collection" in
// internal/persistence/DESIGN.md.

const (
	// collectPoll is the time between two checks whether a collection is due, and collectRetryPause
	// the least such time after an error.
	collectPoll       = time.Second
	collectRetryPause = 30 * time.Second
)

// startCollector collects blobs as the writes require, until Close. Heavy writes could fill the
// disk between two scheduled calls of CollectBlobs.
func (s *Store) startCollector() {
	// A program that embeds the engine may always end before the first poll, and add one small file
	// in each run. So these are merged now.
	s.collectIfDue()
	// The last run may have left garbage, and any of its blobs may be replaced above the watermark.
	d := s.Live()
	size := d.blobs.Stats().RecordBytes
	if size >= garbageBytes {
		d.collectAt = d.Watermark()
	}
	d.replaced.add(d.Published(), size)
	s.wg.Go(func() {
		pause := collectPoll
		for sleep.For(s.closing, pause) == nil {
			pause = s.collectIfDue()
		}
	})
}

// collectIfDue is one round of the collector, and returns the time until the next.
func (s *Store) collectIfDue() (pause time.Duration) {
	d, err := s.acquire()
	if err != nil {
		return collectPoll
	}
	defer d.Release()
	c := collection{ctx: s.closing, dir: d}
	// The blobs that writes have replaced are garbage only when the watermark has passed those
	// writes.
	if d.collectAt == 0 && c.isWorthwhile() {
		d.newBlobBytes.Store(0)
		d.collectAt = d.Published()
	}
	reached := d.collectAt > 0 && d.Watermark() >= d.collectAt
	if !reached && !d.blobs.Stats().Fragmented {
		return collectPoll
	}
	begin := time.Now()
	if err := c.run(); err != nil && c.interrupted() == nil {
		s.log.Warn("collecting old large records failed; retrying", "error", err)
		return sleep.AfterFailure(time.Since(begin), collectRetryPause)
	}
	if reached {
		d.collectAt = 0
	}
	return collectPoll
}

// CollectBlobs frees most of the space of the blobs that are garbage at the GC watermark. It reads
// all keys, so it does nothing if the blobs are small beside the tables. Any goroutine may call it.
// Errors: ErrNoSpace, ErrCorrupt, ErrSuperseded, ErrClosed.
func (d *Dir) CollectBlobs(ctx context.Context) error {
	// DataBytes counts garbage uncompressed, so even small files can make the disk seem tight.
	stats := d.blobs.Stats()
	if max(stats.DiskBytes, stats.RecordBytes) < min(d.tableBytes()/8, garbageBytes) {
		return nil
	}
	return collection{ctx: ctx, dir: d}.run()
}

// HasBlobGarbage reports whether CollectBlobs would free enough to be worth a scan of all keys.
// That is so when writes have replaced a sixteenth of the blobs, and a small share of the tables'
// size, or when the last collection has left more garbage than may stay now.
func (d *Dir) HasBlobGarbage() bool {
	stats := d.blobs.Stats()
	if d.replaced.upTo(d.Watermark()) > max(stats.RecordBytes/16, d.tableBytes()/64) {
		return true
	}
	return stats.GarbageBytes > collection{dir: d}.MaxGarbage(stats.DiskBytes-stats.GarbageBytes)
}

// replacedBlobs adds up the records of the blobs that writes have replaced or deleted since the
// last collection. Such a blob becomes garbage when the watermark passes that write.
type replacedBlobs struct {
	mu sync.Mutex
	// garbage has the writes that the watermark has passed.
	garbage int64
	// waiting has the writes that the watermark passes next, and newer has all later ones. With a
	// single batch, steady writes would keep its index above the watermark.
	waiting, newer replacedBatch
}

// replacedBatch has the bytes that the writes up to an index have replaced.
type replacedBatch struct {
	index uint64
	bytes int64
}

func (r *replacedBlobs) add(index uint64, bytes int64) {
	if bytes == 0 {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.newer.index = max(r.newer.index, index)
	r.newer.bytes += bytes
}

// upTo returns the bytes that are known to be garbage at a watermark.
func (r *replacedBlobs) upTo(watermark uint64) int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	for r.waiting.index <= watermark && r.waiting.bytes+r.newer.bytes > 0 {
		r.garbage += r.waiting.bytes
		r.waiting = r.newer
		r.newer = replacedBatch{}
	}
	return r.garbage
}

// collected subtracts a result of upTo, whose garbage a collection has found.
func (r *replacedBlobs) collected(bytes int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.garbage = max(r.garbage-bytes, 0)
}

// collection is one collection of the blobs of a Dir. It implements blobs.Owner.
type collection struct {
	ctx context.Context
	dir *Dir
	// complete leaves no garbage, which may be a secret that a user has dropped.
	complete bool
}

// isWorthwhile reports whether enough was written for another collection. Its cost grows with the
// tables and with the number of blobs, so a larger engine waits longer, if its disk has the space.
func (c collection) isWorthwhile() bool {
	written := c.dir.newBlobBytes.Load()
	if written < garbageBytes {
		return false
	}
	return written >= min(c.dir.tableBytes()+c.dir.blobs.Stats().RecordBytes/4, c.spare()/8)
}

func (c collection) run() error {
	d := c.dir
	garbage := d.replaced.upTo(d.Watermark())
	if err := d.blobs.Collect(c); err != nil {
		return d.guard.Report(err)
	}
	d.replaced.collected(garbage)
	return nil
}

// spare returns the free bytes that the engine may use for a while; 0 in memory.
func (c collection) spare() int64 {
	spare, _ := c.dir.stepLimit()
	return spare
}

func (c collection) interrupted() error {
	if c.dir.superseded.Load() {
		return ErrSuperseded
	}
	return c.dir.store.interrupted(c.ctx)
}

// ScanStubs implements blobs.Owner. Unlike other readers it does not pin the watermark, and so
// never delays the removal of a secret. If the watermark rises, the scan can miss only stubs that
// are garbage by then.
func (c collection) ScanStubs(fn func(key []byte, version uint64)) (watermark uint64, err error) {
	c.dir.blobScans.Add(1)
	defer c.dir.guard.ReleaseAllPages()
	state := c.dir.Read(c.dir.Watermark())
	defer state.Close()
	err = state.Walk(nil, func(i Item) error {
		if isStub(i.item) {
			fn(i.Key(), i.item.Version())
		}
		return c.interrupted()
	})
	return state.Index(), err
}

// MaxGarbage implements blobs.Owner. Garbage of up to an eighth of the live blobs is not worth the
// copying. A busy engine keeps up to their whole size, because it then copies much less. But a node
// wants twice its data free for the next snapshot, and that garbage gets a quarter of the rest.
func (c collection) MaxGarbage(live int64) int64 {
	if c.complete {
		return 0
	}
	if c.dir.store.opts.Idle() {
		return live / 8
	}
	unclaimed := c.spare() - 2*c.dir.store.DataBytes()
	return min(max(unclaimed/4, live/8), live)
}

// BeforeCopy implements blobs.Owner. A copy must leave the space for Badger's work in progress.
func (c collection) BeforeCopy() error {
	d := c.dir
	if err := c.interrupted(); err != nil || d.path == "" {
		return err
	}
	free, err := freeBytes(d.path)
	if err != nil {
		return err
	}
	o := d.store.opts.Badger
	need := min(o.spaceFloor(d.tableBytes())+blobs.FileBytes, o.Reserve())
	if free < need {
		return fmt.Errorf("%w: %s has %d bytes left, a collection needs %d: free disk space",
			ErrNoSpace, d.path, free, need)
	}
	return nil
}

// StoreList implements blobs.Owner.
func (c collection) StoreList() error {
	c.dir.stateMu.Lock()
	defer c.dir.stateMu.Unlock()
	return c.dir.writeState()
}
