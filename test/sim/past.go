package sim

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/neogan74/konsul/fsm/command"
	enginehistory "github.com/neogan74/konsul/internal/persistence/history"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/persistence/store"
)

const (
	// pastReads is the number of indexes at which each member is read at the end of a run.
	pastReads = 25
	// retentionSlack allows for the leader's clock, and for the whole seconds in a file's name.
	retentionSlack = 5 * time.Second
)

var pastPrefixes = []string{"", "", "a/", "b/", "locks/", configPrefix, quietFolder, busyFolder}

// pastIndex returns an index near that of an earlier response, from any part of the run.
func (c *client) pastIndex() uint64 {
	count := len(c.indexes)
	index := pick(c.rand, c.indexes[max(0, count-pick(c.rand, 10, 100, count)):]...)
	return index - min(index, c.rand.Uint64N(10))
}

// usePast reads or watches far back, where most nodes need the files of their history.
func (c *client) usePast() {
	c.indexes = append(c.indexes, c.run.newest.Load())
	r := c.pastRead(max(1, c.pastIndex()))
	switch c.rand.IntN(7) {
	case 0:
		c.watchBetween(c.anyNode(), pick(c.rand, pastPrefixes...), r.at, r.at+30)
		return
	case 1:
		r.at = 0
		r.atTime = time.Now().Add(-upTo(c.rand, c.run.now()))
	case 2:
		from := r.at - min(r.at-1, pick[uint64](c.rand, 1, 1, 100))
		c.diff(pick(c.rand, pastPrefixes...), from, r.at)
		return
	case 3:
		undo := undoOf(max(2, r.at)) // any kind of entry, also one without keys
		undo.partial = c.rand.IntN(2) == 0
		undo.dryRun = true
		c.run.sendRewrite(c.anyNode(), undo, undo.request())
		return
	}
	c.readPast(r)
}

// readPast reads from a random node. After a refusal it tries the oldest index in the error, where
// a missing change is most likely.
func (c *client) readPast(r *read) {
	m := c.anyNode()
	oldest := c.read(m, r).failure.OldestIndex
	if oldest != nil {
		c.read(m, &read{key: r.key, list: r.list, changes: r.changes, at: *oldest})
	}
}

// read sends a read that is not cancelled, and keeps it for the checker.
func (r *run) read(m *member, req *read) {
	req.call = r.send(m, req.request())
	r.history.addRead(req)
}

// pastRead returns a read of a key, a list or the changes at an index.
func (c *client) pastRead(index uint64) *read {
	if c.rand.IntN(4) == 0 {
		return &read{key: pick(c.rand, someKeys...), at: index}
	}
	return &read{key: pick(c.rand, pastPrefixes...), list: true, changes: c.rand.IntN(4) == 0, at: index}
}

// watchBetween watches a prefix after one index, and reports whether it has reached another.
func (c *client) watchBetween(m *member, prefix string, from, until uint64) (reached bool, ending string) {
	w := &watcher{client: c, prefix: prefix, until: until}
	w.position.Store(from)
	ending = w.stream(m)
	return w.position.Load() >= until, ending
}

// damageHistory removes a file of a node's history, cuts it or flips a bit. It spares the first
// node, so that the others can usually repair the damage.
func (r *run) damageHistory(m *member) {
	files, _ := filepath.Glob(filepath.Join(m.DataPath(), store.EngineDir, enginehistory.Dir, "*", "*"))
	if len(files) == 0 || m == r.members[0] {
		return
	}
	path := pick(r.rand, files...)
	file, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil { // the node has renamed it
		return
	}
	defer file.Close()
	content, _ := os.ReadFile(path)
	offset := r.rand.Int64N(int64(len(content)) + 1)
	var what string
	switch choice := r.rand.IntN(4); {
	case choice == 0 || offset == int64(len(content)):
		what = "is removed"
		err = os.Remove(path)
	case choice == 1:
		what = fmt.Sprint("is cut at ", offset)
		err = file.Truncate(offset)
	default:
		what = fmt.Sprint("has a flipped bit at ", offset)
		_, err = file.WriteAt([]byte{content[offset] ^ 1<<r.rand.IntN(8)}, offset)
	}
	if err == nil {
		add(&r.history, &r.history.damaged, m.ID())
		r.logf("%s/%s of %s %s", filepath.Base(filepath.Dir(path)), filepath.Base(path), m.ID(), what)
	}
}

// pastBounds says which part of the past the members of a healed cluster have.
type pastBounds struct {
	// start is the index of the last restore or drop. Nothing before it may be readable.
	start uint64
	// Every index from required on must be readable.
	required uint64
	// Every change of a setting after quiet must be there, unless its prefix is in drops.
	quiet uint64
	// drops has those after start.
	drops prefixDrops
}

func (r *run) pastBounds(members []*member) (pastBounds, error) {
	journal, err := r.world.Journal()
	if err != nil {
		return pastBounds{}, err
	}
	// Restores and drops depend only on tokens. The other entries are expensive to replay.
	t, err := replay(slices.DeleteFunc(slices.Clone(journal), func(a Applied) bool {
		e, err := command.Decode(a.Data)
		return err != nil || (e.Type != command.Type_TYPE_RESTORE && e.Type != command.Type_TYPE_HISTORY_DROP &&
			e.Type != command.Type_TYPE_ACL)
	}))
	if err != nil {
		return pastBounds{}, err
	}
	b := pastBounds{start: t.historyStart(math.MaxUint64)}
	// A removed node or a damaged file may have had the only copy of some changes.
	if len(members) < len(r.members) || len(r.history.damaged) > 0 {
		b.quiet = math.MaxUint64
		applied := appliersOf(journal)
		for _, m := range members {
			if !slices.Contains(r.history.damaged, m.ID()) {
				b.quiet = min(b.quiet, applied.unbrokenFrom(m.ID(), 0))
			}
		}
	}
	b.quiet = max(b.quiet, b.start, r.mayBeTrimmed(journal))
	b.drops = t.drops.between(b.start, math.MaxUint64)
	b.required = max(b.quiet, b.drops.last(""))
	if r.Limits.Bytes > 0 {
		b.required = math.MaxUint64
	}
	return b, nil
}

// mayBeTrimmed returns the index up to which the limits may have removed quiet changes.
func (r *run) mayBeTrimmed(journal []Applied) uint64 {
	if !r.Limits.canLoseSettings() {
		return 0
	}
	first := uint64(math.MaxUint64)
	if r.Limits.Retention == 0 {
		return first
	}
	expired := record.WallMicros(time.Now().Add(retentionSlack - r.Limits.Retention))
	for _, e := range journal {
		times, err := command.DecodeStamp(e.Stamp)
		if err == nil && times.Wall > expired {
			first = min(first, e.Index)
		}
	}
	return first
}

// readWholePast waits until each member has its history back, and reads it for the checker.
// All are read at once: clients write meanwhile, so each slow read would lengthen the next one.
func (r *run) readWholePast(members []*member) error {
	errs := make([]error, len(members))
	var wg sync.WaitGroup
	for i, m := range members {
		c := r.newClient()
		wg.Go(func() {
			for _, check := range []func(*member, []*member) error{c.hasThinned, c.hasWholePast, c.hasQuietPast} {
				errs[i] = r.await(func() error { return check(m, members) })
				if errs[i] != nil {
					return
				}
			}
		})
	}
	wg.Wait()
	if err := cmp.Or(errs...); err != nil {
		return err
	}
	r.logf("%s have their history", ids(members))
	return nil
}

// hasWholePast returns an error unless the history of one of the members is within pastBounds.
func (c *client) hasWholePast(m *member, members []*member) error {
	lacking, err := c.readPastOf(m)
	if err != nil {
		return err
	}
	// The bounds only rise, so they must be taken after the reads.
	b, err := c.run.pastBounds(members)
	if err != nil {
		return err
	}
	if lacking > b.required {
		time.Sleep(2 * time.Second) // each attempt reads much
		return fmt.Errorf("the history of %s must reach back to index %d, but lacks changes up to %d",
			m.ID(), b.required, lacking)
	}
	for _, d := range b.drops {
		if err := c.refusesBefore(m, d.prefix, d.index); err != nil {
			return err
		}
	}
	return c.refusesBefore(m, "", b.start)
}

// reachOf returns the indexes between which a node claims to have all changes with a prefix.
func (r *run) reachOf(m *member, prefix string) (oldest, newest uint64, err error) {
	var page struct {
		Oldest uint64 `json:"oldest_index"`
	}
	log := &read{key: prefix, list: true, changes: true}
	r.read(m, log)
	if log.status != http.StatusOK || json.Unmarshal(log.body, &page) != nil {
		return 0, 0, fmt.Errorf("%s lists no changes: %v", m.ID(), log.call)
	}
	return page.Oldest, log.index, nil
}

// readPastOf reads all changes that a node has, and its state at many indexes. It returns the index
// up to which changes were missing.
func (c *client) readPastOf(m *member) (lacking uint64, err error) {
	lacking, newest, err := c.run.reachOf(m, "")
	if err != nil {
		return 0, err
	}
	first := max(lacking, 1)
	reached, ending := c.watchBetween(m, "", first, newest)
	if ending == "compacted" {
		lacking = newest
	} else if !reached {
		return 0, fmt.Errorf("a watch of %s from index %d does not reach %d (error: %q)", m.ID(), first, newest, ending)
	}
	for i := range uint64(pastReads) {
		r := c.pastRead(first + (newest-first)*i/pastReads)
		c.run.read(m, r)
		if r.failure.Code == "compacted" {
			lacking = max(lacking, r.at+1)
		} else if !r.isServed() {
			return 0, fmt.Errorf("%s serves no read of the past: %v", m.ID(), r.call)
		}
	}
	return lacking, nil
}

// refusesBefore returns an error if a node reads or watches a prefix at the index before start.
func (c *client) refusesBefore(m *member, prefix string, start uint64) error {
	if start == 0 {
		return nil
	}
	list := c.run.send(m, (&read{key: prefix, list: true, at: start - 1}).request())
	_, ending := c.watchBetween(m, prefix, start-1, start)
	if list.failure.Code != "compacted" || (ending != "compacted" && ending != "reset") {
		return fmt.Errorf("%s has a history before its start at index %d: a watch ends with %q, and %v",
			m.ID(), start, ending, list)
	}
	return nil
}
