package sim

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/fsm/fsmtest"
	"github.com/neogan74/konsul/internal/clock/sleep"
)

const (
	// largeFolders has one folder for each round, so that a late request cannot disturb the next.
	largeFolders = "large/"
	// largeKeys is the number of keys in a change. No entry has room for two of the largest values,
	// so few keys make several parts. Many would be expensive: the model copies them all.
	largeKeys = 7
	// largeRounds and largeSteps bound the data of a run.
	largeRounds, largeSteps = 3, 4

	// largeLine is in the timeline whenever a client finds a large change in the log. The line
	// ends with unfinishedLine if that is unfinished.
	largeLine      = "the log has the large change"
	unfinishedLine = "unfinished: true"
)

// largeWorkload is one client that makes large changes, and one that writes in between.
type largeWorkload struct {
	round     atomic.Int64
	isPlaying atomic.Bool
}

// startLargeChanges starts the workload in some runs. One change would fill a small history, and
// would take longer than the checks of progress allow.
func (r *run) startLargeChanges() {
	if r.Limits.Bytes > 0 || r.checksProgress || r.rand.IntN(2) == 0 {
		return
	}
	w := new(largeWorkload)
	r.startClient(r.Duration/10, w.playRound)
	r.startClient(time.Second, w.interfere)
}

func (w *largeWorkload) folder() string { return fmt.Sprint(largeFolders, w.round.Load(), "/") }

// interfere writes a key beside those of the changes, or sometimes one of them.
func (w *largeWorkload) interfere(c *client) {
	if w.isPlaying.Load() {
		w.set(c, pick(c.rand, largeKeys, largeKeys, largeKeys, c.rand.IntN(largeKeys)))
	}
}

func (w *largeWorkload) set(c *client, key int) *call {
	return c.write(c.anyNode(), single(fsmtest.Set(fmt.Sprint(w.folder(), key), c.unique())), true)
}

// playRound applies large values, and then replaces them, rolls back, or undoes the newest change.
func (w *largeWorkload) playRound(c *client) {
	if w.round.Load() == largeRounds || c.run.noTTLs.Load() {
		return
	}
	first := w.set(c, 0)
	if first.status != http.StatusOK {
		return
	}
	w.isPlaying.Store(true)
	next := c.largeApply(w.folder(), first.index)
	for range largeSteps {
		if c.rand.IntN(3) == 0 { // a conflict, which the client then accepts
			w.set(c, c.rand.IntN(largeKeys))
			c.rewriteLarge(next, first.index)
			next.partial = next.isUndo || next.items != nil // a rollback is always partial
		}
		next = c.nextLarge(c.rewriteLarge(next, first.index))
	}
	w.isPlaying.Store(false)
	// Each list of all keys has the values, so they must not stay.
	c.write(c.anyNode(), deletePrefix(largeFolders), true)
	w.round.Add(1)
}

func (c *client) largeApply(folder string, from uint64) rewrite {
	r := rewrite{prefix: folder, from: from, items: map[string]string{}}
	r.partial, r.prune = c.rand.IntN(4) == 0, c.rand.IntN(4) == 0
	for i := range largeKeys {
		r.items[fmt.Sprint(folder, i)] = c.unique()
	}
	for _, i := range c.rand.Perm(largeKeys)[:pick(c.rand, 2, 3)] {
		key := fmt.Sprint(folder, i)
		r.items[key] += strings.Repeat(".", command.MaxValueLen-len(r.items[key]))
	}
	return r
}

// nextLarge chooses a request from the log after an attempt, as a person would.
func (c *client) nextLarge(attempt *rewrite, log *largeLog) rewrite {
	newest, choice := log.newest.name, c.rand.IntN(6)
	if newest == 0 || choice == 0 {
		return c.largeApply(log.folder, c.run.newest.Load())
	}
	if choice == 1 {
		return rewrite{prefix: log.folder, from: log.pages[0].index, to: newest - 1}
	}
	// The last index may be that of a part without keys.
	indexes := append([]uint64{newest, cmp.Or(attempt.response.LastIndex, newest)}, log.change.Parts...)
	undo := undoOf(pick(c.rand, indexes...))
	undo.prefix, undo.partial = log.folder, c.rand.IntN(4) == 0
	if c.rand.IntN(8) == 0 {
		undo.keys = []string{fmt.Sprint(log.folder, c.rand.IntN(largeKeys))}
	}
	return undo
}

// rewriteLarge is rewrite for a client that often cancels its first attempt, and may give up. After
// each attempt it reads the log of r.prefix above the index since.
func (c *client) rewriteLarge(r rewrite, since uint64) (attempt *rewrite, log *largeLog) {
	if c.rand.IntN(5) == 0 {
		preview := r
		preview.dryRun = true
		c.rewrite(preview)
	}
	ch := change{request: r.request()}
	c.sign(&ch)
	ch.request.timeout = pick(c.rand, 0, upTo(c.rand, 300*time.Millisecond))
	for range pick(c.rand, 1, 4, 4) {
		attempt = c.run.sendRewrite(c.anyNode(), r, ch.request)
		log = c.readLargeLog(r.prefix, since)
		add(&c.run.history, &c.run.history.largeLogs, log)
		if attempt.hasReport() && c.rand.IntN(8) > 0 {
			break
		}
		ch.request.timeout = 0
		_ = sleep.For(c.run.ctx, upTo(c.rand, time.Second)) // the next request then fails
	}
	return attempt, log
}

// largeLog is the grouped log of a folder after the index since. Its pages show the same state, and
// come from any nodes. It has none if one has failed.
type largeLog struct {
	folder string
	since  uint64
	pages  []logPage
	// newest is the first row that is more than a single write, and change the log of that alone.
	newest logRow
	change logPage
}

// logPage is a response to GET /changes.
type logPage struct {
	*call   `json:"-"`
	Changes []struct {
		loggedChange
		Omitted    int
		Unfinished bool
	}
	Parts []uint64
	Next  string
}

func (l *largeLog) rows() (rows []logRow) {
	for _, page := range l.pages {
		rows = append(rows, page.rows()...)
	}
	return rows
}

// readLargeLog reads short pages, so that they end between the parts of a change.
func (c *client) readLargeLog(folder string, since uint64) *largeLog {
	l := &largeLog{folder: folder, since: since}
	query := url.Values{"prefix": {folder}, "since": {fmt.Sprint(since)}, "group": {"true"}}
	for {
		query.Set("limit", fmt.Sprint(pick(c.rand, 1, 1, 2, 1+len(l.pages))))
		page := c.readLogPage(query)
		if page.status != http.StatusOK {
			l.pages = nil
			return l
		}
		l.pages = append(l.pages, page)
		if page.Next == "" {
			break
		}
		query.Set("at", fmt.Sprint(l.pages[0].index))
		query.Set("after", page.Next)
	}
	rows := l.rows()
	i := slices.IndexFunc(rows, func(row logRow) bool { return row.keys > 1 || row.unfinished })
	if i < 0 {
		return l
	}
	l.newest = rows[i]
	if l.newest.unfinished || l.newest.newestPart != l.newest.name {
		c.run.logf("%s %d, unfinished: %t", largeLine, l.newest.name, l.newest.unfinished)
	}
	l.change = c.readLogPage(url.Values{
		"change": {fmt.Sprint(pick(c.rand, l.newest.name, l.newest.newestPart))},
		"at":     {fmt.Sprint(l.pages[0].index)}, "prefix": {folder},
	})
	return l
}

// readLogPage tries a few nodes.
func (c *client) readLogPage(query url.Values) (page logPage) {
	for range 3 {
		page.call = c.run.send(c.anyNode(), request{method: http.MethodGet, target: withQuery("/changes", query)})
		if page.status == http.StatusOK {
			_ = json.Unmarshal(page.body, &page) // the checker reports the missing changes
			break
		}
	}
	return page
}
