package sim

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/neogan74/konsul/fsm/statecheck"
	"github.com/neogan74/konsul/internal/backup"
	"github.com/neogan74/konsul/internal/snapshot"
)

// disturbBucket begins an outage of the bucket, or damages a file. Before that it restores a recent
// point in time, because retention will have removed its files at the end of the run.
func (r *run) disturbBucket(*member) {
	bucket := r.world.Bucket()
	if bucket == nil {
		return
	}
	// The chain may be incomplete at this moment. If it is complete, its data must be right.
	_, _ = r.readBucket(time.Now().Add(-upTo(r.rand, 10*time.Second)))
	if r.rand.IntN(4) == 0 {
		r.logf("damage %s", bucket.damage(r.rand))
		return
	}
	r.logf("%v", errOutage)
	bucket.outages.Add(1)
	r.active = append(r.active, &activeFault{
		text:  errOutage.Error(),
		until: r.faultTime(),
		heal:  func() { bucket.outages.Add(-1) },
	})
}

// checkBackups checks that the bucket catches up with a healed cluster, and that a clean stop of
// all nodes during writes saves each acknowledged write.
func (r *run) checkBackups(members []*member) error {
	c := r.newClient()
	var written uint64
	write := func() error {
		put := c.write(members[0], c.put("probe", nil, 0), false)
		if put.status != http.StatusOK {
			return fmt.Errorf("%s serves no write: %v", members[0].ID(), put)
		}
		written = put.index
		return nil
	}
	saved := func() error {
		index, err := r.readBucket(time.Time{})
		if err != nil {
			return fmt.Errorf("a restore from the bucket fails: %w", err)
		}
		if index < written {
			return fmt.Errorf("the bucket has index %d, but a write was acknowledged at %d", index, written)
		}
		return nil
	}
	for _, step := range []func() error{write, saved, write} {
		if err := r.await(step); err != nil {
			return err
		}
	}
	written = max(written, r.stopDuringWrites(members))
	return r.await(saved)
}

// stopDuringWrites stops all members almost at once, while a client writes through each of them. It
// returns the index of the last acknowledged write.
func (r *run) stopDuringWrites(members []*member) uint64 {
	acknowledged := make([]uint64, len(members))
	var writers sync.WaitGroup
	for i, m := range members {
		c := r.newClient()
		writers.Go(func() {
			for {
				put := c.write(m, c.put("probe", nil, 0), false)
				if put.status != http.StatusOK {
					return
				}
				acknowledged[i] = put.index
				time.Sleep(upTo(c.rand, 5*time.Millisecond))
			}
		})
	}
	r.logf("all members are stopped")
	for _, m := range members {
		time.Sleep(upTo(r.rand, 50*time.Millisecond))
		m.Terminate()
	}
	writers.Wait()
	return slices.Max(acknowledged)
}

// readBucket merges the chain up to a time as a restore does, and returns its index. The checker
// compares the result with the model, like a stale read of all keys.
func (r *run) readBucket(until time.Time) (uint64, error) {
	bucket := r.world.Bucket().frozen()
	all, _, err := backup.Scan(r.ctx, bucket, nil)
	if err != nil {
		return 0, err
	}
	plan, err := all.Plan("", until)
	if err != nil {
		return 0, err
	}
	fetcher := backup.Fetcher{
		Store: bucket, Progress: io.Discard, Skipped: func(error) {},
		Spool: func(file io.Reader) (backup.LocalFile, error) { return backup.Spool(os.TempDir(), file, r.ctx.Err) },
	}
	files, _, err := fetcher.Fetch(r.ctx, all, plan)
	if err != nil {
		return 0, err
	}
	merged, err := r.merge(files)
	if err != nil {
		r.t.Errorf("seed %d: the intact chain to %s cannot be restored: %v", r.Seed, plan.Last().Name, err)
		return 0, err
	}
	c := &call{sent: r.now(), received: r.now(), status: http.StatusOK, index: plan.Last().Header.Index, body: merged}
	c.node, c.request = bucket.String(), request{method: http.MethodGet, target: plan.Last().Name}
	r.history.addRead(&read{call: c, backup: true, stale: true})
	return c.index, nil
}

// merge returns the result of Fetch as one full backup, and closes the files.
func (r *run) merge(files []backup.LocalFile) ([]byte, error) {
	var in []backup.File
	for _, f := range files {
		defer f.Close()
		in = append(in, f)
	}
	chain, err := backup.NewChain(r.ctx, nil, in, []string{"the full backup", "the increments"}, nil)
	if err != nil {
		return nil, err
	}
	state, err := chain.Source(r.ctx, nil)
	if err != nil {
		return nil, err
	}
	var merged bytes.Buffer
	_, err = snapshot.Copy(&merged, statecheck.Backup(state))
	return merged.Bytes(), err
}
