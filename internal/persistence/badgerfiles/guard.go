package badgerfiles

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
)

// Guard lets an engine be used before all of its tables are verified, without ever returning
// damaged data. At the start it verifies the index and the last block of each table, which Badger
// reads when it opens the table. A read first verifies the blocks that it can touch, once each
// (Cover). The others are verified in the background, at a bounded rate (Run). So a start takes as
// long as reading the indexes, about 2 % of the data.
//
// Badger treats a block that it cannot read as empty, in a get, in an iterator, and in a
// compaction, which would make the loss permanent and invisible. So no compaction ends before all
// tables that existed at the start are verified (awaitVerified).
type Guard struct {
	tables []*tableReader
	total  int64        // bytes
	left   atomic.Int64 // bytes that are not verified yet
	// urgent is closed when a compaction waits: the rate is then ignored.
	urgent     chan struct{}
	urgentOnce sync.Once
	done       atomic.Bool
	damaged    func(error)
	closing    <-chan struct{}
	// Until quietUntil compactions wait for Run, and leave the processor to the start.
	quietUntil time.Time
}

const (
	// DefaultVerifyRate is how many bytes a second Run verifies: a GB in 10 s, for about a fifth of
	// a processor.
	DefaultVerifyRate = 100 << 20
	// verifyDelay is the delay before Run begins.
	verifyDelay = 2 * time.Second
	// quietStart is how long after the start a compaction waits for Run before it verifies the
	// tables itself. Writes continue meanwhile: level zero can take ten more tables.
	quietStart = 5 * time.Second
)

var errClosing = errors.New("the engine is closing")

// NewGuard opens all tables of dir that the MANIFEST names; nil if there are none. It calls damaged
// for damage that is found later. closing is closed when the engine closes.
func NewGuard(dir string, key []byte, closing <-chan struct{}, damaged func(error)) (*Guard, error) {
	files, err := manifestTables(dir)
	if err != nil || len(files) == 0 {
		return nil, err
	}
	registry, err := openKeyRegistry(dir, key)
	if err != nil {
		return nil, err
	}
	gd := &Guard{tables: make([]*tableReader, len(files)), urgent: make(chan struct{}), damaged: damaged, closing: closing, quietUntil: time.Now().Add(quietStart)}
	errs := make([]error, len(files))
	var group errgroup.Group
	group.SetLimit(parallelTables)
	for i, t := range files {
		group.Go(func() error {
			if gd.tables[i], errs[i] = openTable(t, registry); errs[i] != nil {
				errs[i] = readError(t.path, errs[i])
			}
			return nil
		})
	}
	_ = group.Wait() // errs has all errors
	if err := errors.Join(errs...); err != nil {
		gd.Close()
		return nil, err
	}
	for _, t := range gd.tables {
		gd.total += t.size
	}
	gd.left.Store(gd.total)
	return gd, nil
}

// Close closes the files that are still open. Nothing may use the guard afterwards.
func (gd *Guard) Close() {
	for _, t := range gd.tables {
		if t != nil && !t.done.Load() {
			_ = t.f.Close() // only read
		}
	}
}

// Size returns how many bytes the tables have.
func (gd *Guard) Size() int64 { return gd.total }

// Left returns how many bytes are not verified yet.
func (gd *Guard) Left() int64 { return gd.left.Load() }

// Cover verifies the blocks that can have a version newer than since of the keys in from..to. A nil
// to means all keys after from. These blocks also cover the keys below end; a nil end means all
// keys. An error is ErrCorrupt, and Cover has called damaged with it.
func (gd *Guard) Cover(from, to []byte, since uint64) (end []byte, err error) {
	if gd.done.Load() {
		return nil, nil
	}
	for _, t := range gd.tables {
		if t.done.Load() || t.maxVersion <= since {
			continue
		}
		next, err := t.cover(from, to)
		if err != nil {
			gd.damaged(err)
			return nil, err
		}
		if next != nil && (end == nil || string(next) < string(end)) {
			end = next
		}
	}
	return end, nil
}

// Run verifies all tables, rate bytes a second unless a compaction waits for it. It returns an
// error if the engine closes, or after it has called damaged.
func (gd *Guard) Run(rate int64) error {
	select {
	case <-gd.closing:
		return errClosing
	case <-gd.urgent:
	case <-time.After(verifyDelay):
	}
	return gd.verify(func(n int64) error {
		gd.left.Add(-n)
		select {
		case <-gd.closing:
			return errClosing
		case <-gd.urgent:
		case <-time.After(time.Duration(float64(n) / float64(rate) * float64(time.Second))):
		}
		return nil
	})
}

func (gd *Guard) verify(throttle func(int64) error) error {
	for _, t := range gd.tables {
		if err := t.verifyAll(throttle); err != nil {
			if !errors.Is(err, errClosing) {
				gd.damaged(err)
			}
			return err
		}
	}
	gd.done.Store(true)
	gd.left.Store(0)
	return nil
}

// awaitVerified returns when all tables are verified, and helps with it. Each part of a compaction
// calls it before its tables replace others. It also returns after damage: the engine is then
// marked corrupt, and its files are not used any more.
func (gd *Guard) awaitVerified() {
	if gd.done.Load() {
		return
	}
	t := time.NewTimer(time.Until(gd.quietUntil))
	defer t.Stop()
	select {
	case <-t.C:
	case <-gd.urgent:
	case <-gd.closing:
	}
	gd.urgentOnce.Do(func() { close(gd.urgent) })
	_ = gd.verify(func(int64) error { return nil }) // damaged was called
}
