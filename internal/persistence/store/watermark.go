package store

import "github.com/neogan74/konsul/internal/failpoint"

// Watermark returns the GC watermark: the oldest index whose state Badger has.
func (d *Dir) Watermark() uint64 { return d.watermark.Load() }

// AdvanceWatermark raises the GC watermark to target, but not above the durable index or a pinned
// one. The watermark is durable before Badger may drop anything. Call it regularly, also with an
// old target: what Badger may drop depends on its tables, too.
func (d *Dir) AdvanceWatermark(target uint64) {
	d.store.discardMu.Lock()
	defer d.store.discardMu.Unlock()
	// After a power cut, versions above the durable index may be missing. The replay writes them
	// again, and reads the state that it starts from.
	raised := d.raiseWatermark(min(target, d.durable.Load()))
	unsaved := d.watermark.Load() > d.savedWatermark // also after an earlier call has failed
	if raised || unsaved {
		failpoint.Hit("watermark.after-raise")
		d.stateMu.Lock()
		err := d.writeState()
		d.stateMu.Unlock()
		if err != nil {
			// The new watermark applies to readers already. Badger keeps more than it must,
			// and the next call tries again.
			d.store.log.Error("cannot drop old versions; retrying", "error", err)
		} else {
			d.savedWatermark = d.watermark.Load()
			failpoint.Hit("watermark.after-state")
		}
	}
	d.updateDiscardVersion(0)
	failpoint.Hit("watermark.after-discard")
}

// updateDiscardVersion lets Badger drop the versions below the durable watermark, as far as that is
// safe now (badgerfiles.MayDropDeletions), and reports whether that covers all of them. Everything
// up to version flushed is known to be in tables; with 0 it finds that version itself. The caller
// holds discardMu, or has exclusive use of the engine.
func (d *Dir) updateDiscardVersion(flushed uint64) (all bool) {
	if d.savedWatermark == 0 {
		return true
	}
	tables := d.bdb.Tables()
	if !d.compactions.MayDropDeletions(tables) {
		if d.discardVersion > 0 {
			d.discardVersion = 0
			d.bdb.SetDiscardTs(0)
		}
		return false
	}
	for _, t := range tables {
		// Memtables are flushed in order; the newest version may be in two of them. A table
		// proves that older memtables are flushed only if its newest version was written after the
		// start, because a replay writes older ones again, and after the sweeper's last tombstone,
		// which has an old version.
		if t.MaxVersion > max(d.versionAtOpen, d.newestAtSweep.Load()) {
			flushed = max(flushed, t.MaxVersion-1)
		}
	}
	if to := min(d.savedWatermark, flushed); to > d.discardVersion {
		d.discardVersion = to
		d.bdb.SetDiscardTs(to)
	}
	return d.discardVersion == d.savedWatermark
}

// raiseWatermark raises the watermark to target, or to the oldest reader if that is lower.
func (d *Dir) raiseWatermark(target uint64) (moved bool) {
	d.pinMu.Lock()
	defer d.pinMu.Unlock()
	target = min(target, d.published.Load())
	for index := range d.pins {
		target = min(target, index)
	}
	if target <= d.watermark.Load() {
		return false
	}
	d.watermark.Store(target)
	return true
}

// Pin holds the watermark at the published index until Unpin, and returns that index.
func (d *Dir) Pin() uint64 {
	d.pinMu.Lock()
	defer d.pinMu.Unlock()
	index := d.published.Load()
	d.pins[index]++
	return index
}

// PinAt is Pin for an index from the watermark to the published one. For any other it pins nothing,
// and returns the bound that index exceeds.
func (d *Dir) PinAt(index uint64) (nearest uint64, pinned bool) {
	d.pinMu.Lock()
	defer d.pinMu.Unlock()
	nearest = min(max(index, d.Watermark()), d.Published())
	if nearest != index {
		return nearest, false
	}
	d.pins[index]++
	return index, true
}

// PinNear pins and returns the result of wanted, or the closest index that Badger has. The
// watermark does not move during the call.
func (d *Dir) PinNear(wanted func() uint64) uint64 {
	d.pinMu.Lock()
	defer d.pinMu.Unlock()
	index := min(max(wanted(), d.watermark.Load()), d.published.Load())
	d.pins[index]++
	return index
}

// Unpin releases one pin of an index.
func (d *Dir) Unpin(index uint64) {
	d.pinMu.Lock()
	defer d.pinMu.Unlock()
	d.pins[index]--
	if d.pins[index] <= 0 {
		delete(d.pins, index)
	}
}

// pinUnpublished holds the watermark at an index, which may not be published yet, until Unpin.
func (d *Dir) pinUnpublished(index uint64) {
	d.pinMu.Lock()
	defer d.pinMu.Unlock()
	d.pins[index]++
}
