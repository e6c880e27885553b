package mvcc

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/neogan74/konsul/internal/persistence/history"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/persistence/store"
)

// View is the state at one index. It holds the GC watermark back and keeps the engine's files open,
// so close it soon. One goroutine at a time may use it.
type View struct {
	db     *DB
	engine *engineDir
	index  uint64
	// disk reads the index that is pinned, the base. It is above index in a view below the
	// watermark.
	disk store.Reader
	// registryOnly is set in a view of RegistryAt.
	registryOnly bool
	// list is the view's number in the cache of lists; 0 if its scans read only the disk.
	list uint64
	// diskScans counts the scans of Badger that the cache of lists has not saved.
	diskScans int
}

// View opens the published state.
func (db *DB) View() (*View, error) {
	eng, err := db.acquire()
	if err != nil {
		return nil, err
	}
	if err := eng.Damage(); err != nil {
		eng.Release()
		return nil, err
	}
	return db.newView(eng, eng.Pin()), nil
}

// RecentViewAt is ViewAt for callers that need every record, such as snapshots. It reads only
// Badger, so the error is a CompactedError for any index below the watermark.
func (db *DB) RecentViewAt(index uint64) (*View, error) {
	eng, err := db.acquire()
	if err != nil {
		return nil, err
	}
	if err := eng.Damage(); err != nil {
		eng.Release()
		return nil, err
	}
	if err := eng.pinAt(index); err != nil {
		eng.Release()
		return nil, err
	}
	return db.newView(eng, index), nil
}

// pinAt is PinAt with the reason as an error.
func (eng *engineDir) pinAt(index uint64) error {
	nearest, pinned := eng.PinAt(index)
	switch {
	case pinned:
		return nil
	case index < nearest:
		return &CompactedError{Oldest: nearest}
	}
	return &FutureIndexError{Newest: nearest}
}

func (db *DB) newView(eng *engineDir, index uint64) *View {
	return &View{db: db, engine: eng, index: index, disk: eng.Read(index)}
}

// Index returns the index whose state this is.
func (v *View) Index() uint64 { return v.index }

// Close releases the state. It may be called more than once.
func (v *View) Close() {
	if v.engine == nil {
		return
	}
	v.disk.Close()
	v.engine.Unpin(v.disk.Index())
	v.engine.Release()
	v.engine = nil
}

// Get reads a stored key. The caller may keep the value, but must not change it.
func (v *View) Get(storedKey []byte) (value []byte, found bool, err error) {
	if v.engine == nil {
		return nil, false, ErrClosed
	}
	defer v.db.metrics.time(opGet)(&err)
	state, value, err := v.read(storedKey)
	if err == nil && v.isPast() && (!state.found || state.since > v.index) {
		return v.past().Get(storedKey)
	}
	return value, state.found, err
}

// read returns the state and the complete record of a stored key, from the cache if possible.
func (v *View) read(key []byte) (state cached, record []byte, err error) {
	state, hit := v.engine.cache.get(key, v.disk.Index())
	if hit && state.omitted == 0 && v.engine.Damage() == nil {
		return state, state.value, nil
	}
	return v.engine.fetch(key, v.disk.Index(), v.disk.Get)
}

// KV reads a user's key; ErrKeyNotFound if it is absent. The bytes of the value are shared, so the
// caller must not change them.
func (v *View) KV(key []byte) (*record.KV, error) {
	stored := keys.KVKey(key)
	value, found, err := v.Get(stored)
	if err != nil {
		return nil, err
	}
	if !found {
		return nil, ErrKeyNotFound
	}
	kv, err := keys.DecodeKV(value)
	if err != nil {
		return nil, fmt.Errorf("record %q: %w", stored, err)
	}
	return kv, nil
}

// Scan calls fn for each stored key with prefix, from start on (nil = from the
// first), in byte order. The slices are valid during the call, and fn must not change them.
// ErrStop ends it without an error.
func (v *View) Scan(prefix, start []byte, fn func(key, value []byte) error) error {
	return v.scan(prefix, start, true, func(key, value []byte, _ uint64) error { return fn(key, value) })
}

// ScanKeys is Scan without the values.
func (v *View) ScanKeys(prefix, start []byte, fn func(key []byte) error) error {
	return v.scan(prefix, start, false, func(key, _ []byte, _ uint64) error { return fn(key) })
}

// ScanVersions is ScanKeys with the index at which each key was written. Below the watermark that
// may be 0, except for users' keys.
func (v *View) ScanVersions(prefix, start []byte, fn func(key []byte, version uint64) error) error {
	return v.scan(prefix, start, false, func(key, _ []byte, version uint64) error { return fn(key, version) })
}

func (v *View) scan(prefix, start []byte, values bool, fn history.ScanFunc) (err error) {
	if v.engine == nil {
		return ErrClosed
	}
	defer v.db.metrics.time(opScan)(&err)
	if v.isPast() {
		return endScan(v.scanPast(prefix, start, values, fn))
	}
	if v.list != 0 && bytes.HasPrefix(prefix, []byte(keys.KVPrefix)) {
		return endScan(v.scanCached(prefix, start, values, fn))
	}
	return endScan(v.disk.Scan(prefix, start, values, fn))
}

func endScan(err error) error {
	if errors.Is(err, ErrStop) {
		return nil
	}
	return err
}

// VersionOf returns the version of an existing key. The view must not be below the watermark.
func (v *View) VersionOf(storedKey []byte) (uint64, error) {
	if v.engine == nil {
		return 0, ErrClosed
	}
	return v.disk.VersionOf(storedKey)
}

// Deletions calls fn for each range in which users' keys were deleted, also before the history.
func (v *View) Deletions(fn func(keys.Deletion)) error { return keys.ReadDeletions(v, fn) }

// Restoring reads the restore in progress; nil if there is none.
func (v *View) Restoring() (*record.Restore, error) {
	rec := new(record.Restore)
	found, err := keys.Read(v, keys.RestoreKey(), rec)
	if err != nil || !found {
		return nil, err
	}
	return rec, nil
}

// LastReset reads the last restore; an empty record if there was none.
func (v *View) LastReset() (*record.Reset, error) {
	rec := new(record.Reset)
	_, err := keys.Read(v, keys.ResetKey(), rec)
	return rec, err
}

// Backups reads the markers of the backups; an empty record if there was none.
func (v *View) Backups() (*record.Backups, error) {
	rec := new(record.Backups)
	_, err := keys.Read(v, keys.BackupsKey(), rec)
	return rec, err
}

// Counts returns the counts at the published index. Commit maintains them. They are exact if
// every start applies the log again from the index of the counts given to SetCounts. Keys that
// a range tombstone hides count until the sweeper has subtracted them.
func (db *DB) Counts() store.Counts { return db.engine.Load().Counts() }

// CountAt counts by reading, for a start without a snapshot that has the counts.
func (v *View) CountAt() (store.Counts, error) {
	var c store.Counts
	err := v.ScanKeys([]byte(keys.KVPrefix), nil, func([]byte) error { c.Keys++; return nil })
	if err != nil {
		return store.Counts{}, err
	}
	err = v.ScanKeys([]byte(keys.ServicePrefix), nil, func([]byte) error { c.Services++; return nil })
	return c, err
}
