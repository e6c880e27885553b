package sim

import (
	"bytes"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/fsm/fsmtest"
)

// Settings are the keys that must keep their past in a thinned history. They are written only a few
// times, so they never become busy.
const (
	// quietFolder has only settings, and busyFolder also has busyKey.
	quietFolder = "quiet/"
	busyFolder  = "shop/"
	busyKey     = busyFolder + "status"
	settingName = "setting-"

	// A run has up to maxQuietChanges, and writes one setting up to changesPerSetting times.
	maxQuietChanges   = 24
	changesPerSetting = 6
	// busyValueBytes fills a small history several times in a run.
	busyValueBytes = 1200
)

func isSetting(key string) bool { return strings.Contains(key, "/"+settingName) }

// quietChange is an acknowledged write of a setting.
type quietChange struct {
	index                uint64
	folder, key, message string
	// created is set if an undo would delete the key, and mixed if the entry also writes busyKey.
	created, mixed bool
}

func (h *history) quietChanges() []quietChange {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Clip(h.quiet)
}

func (r *run) startQuietAndBusyClients() {
	r.startClient(2*r.Duration/maxQuietChanges, (*client).writeSetting)
	r.startClient(r.Duration/60, (*client).useQuietPast)
	if r.Limits.Bytes > 0 {
		r.startClient(200*time.Millisecond, (*client).writeBusyKey)
	}
}

// busyOp writes a value that compression hardly shrinks.
func (c *client) busyOp() *command.Op {
	value := make([]byte, busyValueBytes)
	for i := range value {
		value[i] = '?' + byte(c.rand.IntN(64))
	}
	return fsmtest.Set(busyKey, string(value))
}

func (c *client) writeBusyKey() { c.write(c.nextNode(), single(c.busyOp()), false) }

func (c *client) writeSetting() {
	count := len(c.run.history.quietChanges())
	if count == maxQuietChanges {
		return
	}
	q := quietChange{folder: pick(c.rand, quietFolder, busyFolder), message: c.unique()}
	q.key = fmt.Sprint(q.folder, settingName, count/changesPerSetting)
	q.mixed = q.folder == busyFolder && c.rand.IntN(4) == 0
	txn := &command.Txn{Then: []*command.Op{fsmtest.Set(q.key, c.unique())}, Message: q.message}
	if q.mixed {
		txn.Then = append(txn.Then, c.busyOp())
	}
	got := c.write(c.anyNode(), transaction(txn), false)
	if got.status == http.StatusOK {
		q.index = got.index
		q.created = bytes.Contains(got.body, fmt.Append(nil, `"create_index":`, q.index))
		add(&c.run.history, &c.run.history.quiet, q)
	}
}

// useQuietPast reads or undoes an earlier change of a setting.
func (c *client) useQuietPast() {
	all := c.run.history.quietChanges()
	if len(all) == 0 {
		return
	}
	q := pick(c.rand, all...)
	near := q.index - c.rand.Uint64N(3)
	switch c.rand.IntN(5) {
	case 0:
		c.readPast(&read{key: pick(c.rand, q.key, q.key, busyKey), at: near})
	case 1:
		c.readPast(&read{key: q.folder, list: true, changes: c.rand.IntN(2) == 0, at: near})
	case 2:
		c.readPast(&read{key: q.key, atTime: time.Now().Add(-upTo(c.rand, c.run.now()))})
	case 3:
		c.diff(q.folder, q.index-1, q.index)
	default:
		undo := pick(c.rand, undoOf(q.index), undoOf(q.index, q.key))
		undo.partial = c.rand.IntN(2) == 0
		undo.dryRun = q.created || c.rand.IntN(2) == 0
		c.rewrite(undo)
	}
}

// hasQuietPast returns an error unless one of the members has the old value, the log entry and the
// undo of each quiet change within pastBounds. Unlike the checker, it also requires the changes
// that the member had to copy.
func (c *client) hasQuietPast(m *member, members []*member) error {
	lost := map[quietChange]*call{}
	for _, q := range c.run.history.quietChanges() {
		lost[q] = c.tryQuietChange(m, q)
	}
	b, err := c.run.pastBounds(members) // after the reads, as in hasWholePast
	if err != nil {
		return err
	}
	for q, failed := range lost {
		if failed != nil && q.index > max(b.quiet, b.drops.last(q.key)) {
			return fmt.Errorf("%s has lost the quiet change of %s at index %d: %v", m.ID(), q.key, q.index, failed)
		}
	}
	return nil
}

// tryQuietChange returns the first request for the past of a change that fails, or nil.
func (c *client) tryQuietChange(m *member, q quietChange) *call {
	old := &read{key: q.key, at: q.index - 1}
	c.run.read(m, old)
	if !old.isServed() {
		return old.call
	}
	log := &read{key: q.folder, list: true, changes: true, at: q.index}
	c.run.read(m, log)
	if !bytes.Contains(log.body, fmt.Appendf(nil, `"message":%q`, q.message)) {
		return log.call
	}
	condensed := c.run.send(m, request{method: http.MethodGet, target: "/changes?condense=true&prefix=" + q.key})
	if !bytes.Contains(condensed.body, fmt.Appendf(nil, `"message":%q`, q.message)) {
		return condensed
	}
	whole := undoOf(q.index)
	whole.partial = q.mixed
	for _, undo := range []rewrite{whole, undoOf(q.index, q.key)} {
		undo.dryRun = true
		attempt := c.run.sendRewrite(m, undo, undo.request())
		if attempt.status != http.StatusOK {
			return attempt.call
		}
	}
	return nil
}

// thinnedLine is in the timeline once for each member with a thinned history.
const thinnedLine = "has thinned the indexes"

// hasThinned returns an error if one of the members should have thinned its history, and has not.
// Without it, a change of the workload could silently end all checks of the thinned history.
func (c *client) hasThinned(m *member, members []*member) error {
	if c.run.Limits.Bytes < roomForSettings {
		return nil
	}
	quiet, _, err := c.run.reachOf(m, quietFolder)
	if err != nil {
		return err
	}
	busy, newest, err := c.run.reachOf(m, busyFolder)
	if err != nil {
		return err
	}
	b, err := c.run.pastBounds(members)
	if err != nil {
		return err
	}
	switch {
	case busy > max(quiet, b.drops.last(busyFolder)):
		c.run.logf("%s %s %d to %d, of %d", m.ID(), thinnedLine, quiet, busy, newest)
		c.run.history.thinned.Add(busy - quiet)
	case m.settings.raisesWatermarkSoon(): // nothing above the GC watermark is thinned
		time.Sleep(2 * time.Second) // pastBounds is expensive
		return fmt.Errorf("%s does not thin its history: it has %s after index %d, and %s after %d",
			m.ID(), quietFolder, quiet, busyFolder, busy)
	}
	return nil
}
