package compare

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/neogan74/konsul/client"
)

const (
	// smallestLimit is the size of a history with the setting smallestHistory, in bytes.
	smallestLimit   = 64 << 20
	smallestHistory = "KONSUL_HISTORY_SHARE=0"
	largestHistory  = "KONSUL_HISTORY_SHARE=50"

	quietChanges = 300
	// Values of another size would help the node to tell the quiet changes from the flood.
	quietValueSize = floodValueSize
	quietAuthor    = "alice"
)

// quietChange is the only change of its key during a flood, so its undo has no conflict.
type quietChange struct {
	key string
	// before and after are nil where the key does not exist.
	before, after []byte
	index         uint64
}

func (c quietChange) message() string { return "change " + c.key }

// thinningRun measures what a flood leaves of the quiet changes on a single node.
type thinningRun struct {
	flood
	quiet, busy *client.Client
	// dir has the files of the history of the keys.
	dir     string
	random  *rand.ChaCha8
	changes []quietChange
	// mostFiles is for each half of the flood, so that a growth shows.
	mostFiles [2]int
	mostBytes int64
}

// measureThinning prints a row for each flood, which writes a multiple of the history's limit.
func measureThinning(ctx context.Context, cfg config, names []string, times int) error {
	fmt.Printf("\n%s, %d times the limit of the history\n\n", output(cfg.binary, "version"), times)
	fmt.Println("| workload | seconds | old quiet changes | with undo | oldest undo, s | slowest undo, " +
		"s | most files, first half | second half | most MB |")
	fmt.Println("|---|--:|--:|--:|--:|--:|--:|--:|--:|")
	cfg.members = 1
	var errs []error
	for _, name := range names {
		r := thinningRun{flood: floods[name], random: rand.NewChaCha8([32]byte{'t'})}
		own := cfg
		err := own.isolated(func() error { return r.run(ctx, &own, name, times) })
		if err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", name, err))
		}
	}
	return errors.Join(errs...)
}

func (r *thinningRun) run(ctx context.Context, cfg *config, name string, times int) error {
	node, err := startKonsul(ctx, cfg, cfg.dir, fullHistory, r.authors, smallestHistory)
	if err != nil {
		return err
	}
	defer node.stop()
	r.dir = filepath.Join(cfg.dir, "1", "data", "engine", "history", "keys")
	if err := r.connect(ctx, node); err != nil {
		return err
	}
	if err := r.plan(ctx); err != nil {
		return err
	}
	begin := time.Now()
	if err := r.load(ctx, times); err != nil {
		return fmt.Errorf("loading: %w", err)
	}
	loading := time.Since(begin)
	old, err := r.oldChanges(ctx)
	if err != nil {
		return err
	}
	undos, err := r.undoAll(ctx, old)
	if err != nil {
		return err
	}
	var oldest, slowest time.Duration
	if len(undos) > 0 {
		oldest = undos[0]
		slowest = slices.Max(undos)
	}
	fmt.Printf("| %s | %.0f | %d | %d %% | %.3f | %.3f | %d | %d | %d |\n",
		name, loading.Seconds(), len(old), 100*len(undos)/len(old),
		oldest.Seconds(), slowest.Seconds(), r.mostFiles[0], r.mostFiles[1], r.mostBytes/1e6)
	switch {
	case len(undos) < len(old):
		return fmt.Errorf("%d quiet changes have lost their undo", len(old)-len(undos))
	case slowest > historyGoal:
		return fmt.Errorf("an undo took more than %v", historyGoal)
	}
	return nil
}

// connect creates the clients of both writers.
func (r *thinningRun) connect(ctx context.Context, node *konsul) (err error) {
	r.busy, err = client.New(client.Config{Addresses: node.addresses, TLS: node.tls, Token: node.management})
	r.quiet = r.busy
	if err != nil || !r.authors {
		return err
	}
	self, err := r.busy.ACL().Self(ctx)
	if err != nil {
		return err
	}
	token, err := r.busy.ACL().CreateToken(ctx, client.TokenSpec{Name: quietAuthor, Policies: self.Token.Policies})
	r.quiet = r.busy.WithToken(token.Secret)
	return err
}

// plan chooses updates, creations and deletions in turn, and writes the keys that they need.
func (r *thinningRun) plan(ctx context.Context) error {
	existing := map[string][]byte{}
	for i := range quietChanges {
		c := quietChange{key: applicationKey(i, "setting")}
		creation := i%3 == 1
		deletion := i%3 == 2
		if !creation {
			c.before = randomValue(r.random, quietValueSize)
			existing[c.key] = c.before
		}
		if !deletion {
			c.after = randomValue(r.random, quietValueSize)
		}
		r.changes = append(r.changes, c)
	}
	_, err := r.quiet.BatchSet(ctx, existing)
	return err
}

// load spreads the quiet changes evenly over the transactions of the flood.
func (r *thinningRun) load(ctx context.Context, times int) error {
	session, err := r.busy.CreateSession(ctx, client.SessionSpec{TTL: time.Hour})
	if err != nil {
		return err
	}
	transactions := times * smallestLimit / (floodBatch * floodValueSize * r.copies)
	sent := 0
	for i := range r.changes {
		if err := r.write(ctx, &r.changes[i]); err != nil {
			return err
		}
		for ; sent < transactions*(i+1)/quietChanges; sent++ {
			txn := r.busy.Txn()
			for n := range floodBatch {
				txn.Then(r.step(sent*floodBatch+n, randomValue(r.random, floodValueSize), session.ID)...)
			}
			if _, err := txn.Commit(ctx); err != nil {
				return err
			}
		}
		if err := r.countFiles(2 * i / quietChanges); err != nil {
			return err
		}
	}
	return nil
}

// write makes the change and sets its index.
func (r *thinningRun) write(ctx context.Context, c *quietChange) error {
	op := client.OpSet(c.key, c.after)
	if c.after == nil {
		op = client.OpDelete(c.key)
	}
	result, err := r.quiet.Txn().Then(op).Commit(ctx, client.Message(c.message()))
	c.index = result.Index
	return err
}

func (r *thinningRun) countFiles(half int) error {
	files, err := os.ReadDir(r.dir)
	if err != nil {
		return err
	}
	r.mostFiles[half] = max(r.mostFiles[half], len(files))
	r.mostBytes = max(r.mostBytes, diskUse(r.dir))
	return nil
}

// oldChanges returns the quiet changes in the thinned part of the history. The others prove
// nothing.
func (r *thinningRun) oldChanges(ctx context.Context) ([]quietChange, error) {
	page, err := r.quiet.Changes().Log(ctx, client.LogOptions{Limit: 1})
	if err != nil {
		return nil, err
	}
	old := slices.DeleteFunc(slices.Clone(r.changes), func(c quietChange) bool { return c.index > page.OldestIndex })
	if len(old) == 0 {
		return nil, errors.New("the node has not thinned its history yet: raise -times")
	}
	return old, nil
}

// undoAll returns the time of each undo that the node does not refuse.
func (r *thinningRun) undoAll(ctx context.Context, changes []quietChange) (times []time.Duration, err error) {
	for _, c := range changes {
		undo := client.UndoOptions{Index: c.index}
		begin := time.Now()
		_, err := r.quiet.Changes().Undo(ctx, undo)
		if client.IsCompacted(err) {
			continue
		}
		times = append(times, time.Since(begin))
		err = cmp.Or(err, r.checkUndone(ctx, c))
		if err != nil {
			return nil, fmt.Errorf("undoing the change of %s at index %d: %w", c.key, c.index, err)
		}
	}
	return times, nil
}

// checkUndone checks that the key has its old value again, and that the log describes the change.
func (r *thinningRun) checkUndone(ctx context.Context, c quietChange) error {
	entry, err := r.quiet.Get(ctx, c.key)
	if err != nil && !client.IsNotFound(err) {
		return err
	}
	if !slices.Equal(entry.Value, c.before) {
		return errors.New("the key does not have its old value")
	}
	page, err := r.quiet.Changes().Log(ctx, client.LogOptions{Prefix: c.key})
	if err != nil {
		return err
	}
	logged := slices.ContainsFunc(page.Changes, func(e client.LogEntry) bool {
		return e.Index == c.index && e.Message == c.message() && (e.Author == quietAuthor) == r.authors
	})
	if !logged {
		return fmt.Errorf("the log lacks the change, its message or its author: %+v", page.Changes)
	}
	return nil
}
