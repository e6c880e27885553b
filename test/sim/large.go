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
	// partPause is the least time that a node sleeps after a part during the faults.
	partPause = 400 * time.Millisecond
	// largeTimeout and logTimeout keep a silent node from taking much of the client's minute.
	largeTimeout, logTimeout = 5 * time.Second, time.Second
	// copyFolder follows the name of a round's folder in the destination of its copy.
	copyFolder = "-copy/"
)

// The timeline has these lines for what a client sees of large changes.
const (
	unfinishedLine = "found unfinished"
	completedLine  = "completed by a retry"
	abortedLine    = "undone while unfinished"
	undoneLine     = "undone as a whole"
	copyLine       = "made by a copy"
	moveLine       = "made by a move"
)

// largeWorkload is one client that makes large changes, and one that writes in between.
type largeWorkload struct {
	round             atomic.Int64
	isPlaying, copies atomic.Bool
}

// startLargeChanges starts the workload, unless one change would fill the history, or would take
// longer than the checks of progress allow.
func (r *run) startLargeChanges() {
	if r.Limits.Bytes > 0 || r.checksProgress {
		return
	}
	w := new(largeWorkload)
	r.startClient(r.Duration/30, w.playRound)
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
	folder := w.folder()
	if w.copies.Load() { // a copy concerns each key of its folders, so half of the writes avoid them
		folder = strings.TrimSuffix(folder, "/") + pick(c.rand, "/", copyFolder, "-other/", "-other/")
	}
	return c.write(c.anyNode(), single(fsmtest.Set(fmt.Sprint(folder, key), c.unique())), true)
}

// playRound applies large values, and then replaces them, rolls back, or undoes the newest change.
// Other rounds copy or move large values once, and then only undo. A late rollback or a second copy
// could want the same values, and the node would rightly take its parts for an earlier attempt.
func (w *largeWorkload) playRound(c *client) {
	if w.round.Load() == largeRounds || c.run.noTTLs.Load() {
		return
	}
	first := w.set(c, 0)
	if first.status != http.StatusOK {
		return
	}
	w.isPlaying.Store(true)
	next, copies := c.largeApply(w.folder(), first.index), c.rand.IntN(2) == 0
	if copies {
		next = c.largeCopy(w.folder())
	}
	w.copies.Store(copies)
	for range largeSteps {
		if c.rand.IntN(3) == 0 { // a conflict, which the client then accepts
			w.set(c, c.rand.IntN(largeKeys))
			c.rewriteLarge(next, first.index)
			next.partial = next.isUndo || next.items != nil // a rollback is always partial
		}
		attempt, log := c.rewriteLarge(next, first.index)
		switch choice := c.rand.IntN(6); { // from the log, as a user would
		case log.newest.name != 0 && (copies || choice > 1):
			next = c.largeUndo(w.folder(), attempt, log)
		case copies: // repeats the request
		case log.newest.name == 0 || choice == 0:
			next = c.largeApply(w.folder(), c.run.newest.Load())
		default:
			next = rewrite{prefix: w.folder(), from: log.pages[0].index, to: log.newest.name - 1}
		}
	}
	w.isPlaying.Store(false)
	w.copies.Store(false)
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
		r.items[fmt.Sprint(folder, i)] = c.largestValue()
	}
	return r
}

func (c *client) largestValue() string {
	return (c.unique() + strings.Repeat(".", command.MaxValueLen))[:command.MaxValueLen]
}

// largeCopy fills a folder, and returns its copy or move. The prefix covers both folders.
func (c *client) largeCopy(folder string) rewrite {
	for i := range pick(c.rand, 2, 3) {
		set := fsmtest.Set(fmt.Sprint(folder, i+1), c.largestValue())
		set.Flags = 1
		c.write(c.anyNode(), single(set), true)
	}
	r := rewrite{prefix: strings.TrimSuffix(folder, "/"), source: folder, from: c.run.newest.Load()}
	r.items = map[string]string{}
	r.partial, r.move = c.rand.IntN(2) == 0, c.rand.IntN(2) == 0
	r.prune = !r.move && c.rand.IntN(2) == 0
	return r
}

// largeUndo returns an undo of the newest change in the log after an attempt.
func (c *client) largeUndo(folder string, attempt *rewrite, log *largeLog) rewrite {
	newest := log.newest.name
	// The last index may be that of a part without keys.
	indexes := append([]uint64{newest, cmp.Or(attempt.response.LastIndex, newest)}, log.change.Parts...)
	undo := undoOf(pick(c.rand, indexes...))
	undo.prefix, undo.partial = log.folder, c.rand.IntN(4) == 0
	if c.rand.IntN(8) == 0 {
		undo.keys = []string{fmt.Sprint(folder, c.rand.IntN(largeKeys))}
	}
	return undo
}

// rewriteLarge is rewrite for a client that often cancels after the first part, and may then give
// up. After each attempt it reads the log of r.prefix above the index since.
func (c *client) rewriteLarge(r rewrite, since uint64) (attempt *rewrite, log *largeLog) {
	if c.rand.IntN(5) == 0 {
		preview := r
		preview.dryRun = true
		c.rewrite(preview)
	}
	ch := change{request: r.request()}
	c.sign(&ch)
	cancels, givesUp := pick(c.rand, 0, 2, 2), c.rand.IntN(2) == 0
	var before logRow
	for i := range 4 {
		ch.request.timeout = largeTimeout
		if i < cancels && !before.unfinished {
			ch.request.timeout = partPause/2 + upTo(c.rand, partPause)
		}
		attempt = c.run.sendRewrite(c.anyNode(), r, ch.request)
		log = c.readLargeLog(r.prefix, since)
		add(&c.run.history, &c.run.history.largeLogs, log)
		c.run.noteLarge(attempt, before, log.newest)
		before = log.newest
		isSettled := attempt.hasReport() || attempt.failure.Code == "compacted" || (givesUp && before.unfinished)
		if isSettled && c.rand.IntN(8) > 0 {
			break
		}
		_ = sleep.For(c.run.ctx, upTo(c.rand, time.Second)) // the next request then fails
	}
	return attempt, log
}

// noteLarge adds to the timeline what an attempt has done. The newest change in the log was before,
// and is now after.
func (r *run) noteLarge(attempt *rewrite, before, after logRow) {
	wrote := attempt.entry() != 0
	isLarge := wrote && attempt.response.FirstIndex < attempt.response.LastIndex
	for line, happened := range map[string]bool{
		unfinishedLine: after.unfinished && after.name != before.name,
		completedLine:  wrote && before.unfinished && before.name == attempt.response.FirstIndex,
		abortedLine:    wrote && attempt.response.Unfinished,
		undoneLine:     isLarge && attempt.isUndo && !attempt.response.Unfinished,
		copyLine:       isLarge && attempt.source != "" && !attempt.move,
		moveLine:       isLarge && attempt.move,
	} {
		if happened {
			r.logf("a large change is %s", line)
		}
	}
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
	l.change = c.readLogPage(url.Values{
		"change": {fmt.Sprint(pick(c.rand, l.newest.name, l.newest.newestPart))},
		"at":     {fmt.Sprint(l.pages[0].index)}, "prefix": {folder},
	})
	return l
}

// readLogPage tries a few nodes.
func (c *client) readLogPage(query url.Values) (page logPage) {
	req := request{method: http.MethodGet, target: withQuery("/changes", query), timeout: logTimeout}
	for range 3 {
		page.call = c.run.send(c.anyNode(), req)
		if page.status == http.StatusOK {
			_ = json.Unmarshal(page.body, &page) // the checker reports the missing changes
			break
		}
	}
	return page
}
