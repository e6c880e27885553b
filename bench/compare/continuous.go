package compare

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/backup"
	"github.com/neogan74/konsul/internal/backup/s3test"
	"github.com/neogan74/konsul/internal/security/encryption"
)

const (
	// withBackup is the name of the system with continuous backup.
	withBackup  = "konsul-backup"
	destination = "s3://" + s3test.Bucket + "/bench"
)

// continuousRun compares the puts of two encrypted clusters, of which one saves increments to an S3
// server in this process:
//
//	go run ./bench continuous
type continuousRun struct {
	cfg           config
	interval      time.Duration
	plain, saving *konsul
	// stored has the time of the last upload request for each file, by base name.
	stored sync.Map
}

func runContinuous(ctx context.Context, args []string) (err error) {
	c := &continuousRun{cfg: config{clients: []int{0}}}
	f := flag.NewFlagSet("bench continuous", flag.ContinueOnError)
	f.StringVar(&c.cfg.binary, "konsul", "bin/konsul", "the Konsul binary")
	f.StringVar(&c.cfg.dir, "dir", ".", "directory for temporary data, on the disk to measure")
	f.Uint64Var(&c.cfg.keys, "keys", 500_000, "keys to load; the puts go to all of them")
	f.IntVar(&c.cfg.valueSize, "value-size", 256, "size of a value in bytes")
	f.IntVar(&c.cfg.clients[0], "clients", 64, "number of clients")
	f.IntVar(&c.cfg.repetitions, "repetitions", 3, "pairs of measurements")
	f.DurationVar(&c.interval, "interval", 10*time.Second, "time between increments")
	increments := f.Int("increments", 6, "intervals in one measurement; they should span several Raft snapshots")
	if err := f.Parse(args); err != nil {
		return err
	}
	c.cfg.duration = time.Duration(*increments) * c.interval
	if c.cfg.duration <= 0 || c.cfg.repetitions < 1 {
		return errors.New("interval, increments and repetitions must be above 0")
	}
	c.cfg.dir, err = filepath.Abs(c.cfg.dir)
	if err != nil {
		return err
	}
	c.cfg.dir, err = os.MkdirTemp(c.cfg.dir, ".bench-")
	if err != nil {
		return err
	}
	if err := c.run(ctx); err != nil {
		return fmt.Errorf("%w (logs and data are in %s)", err, c.cfg.dir)
	}
	return os.RemoveAll(c.cfg.dir)
}

func (c *continuousRun) run(ctx context.Context) error {
	server := s3test.Start()
	defer server.Close()
	server.Inject(func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		next.ServeHTTP(w, r)
		if r.Method == http.MethodPut || r.Method == http.MethodPost {
			c.stored.Store(path.Base(r.URL.Path), time.Now())
		}
	})
	keyFile := filepath.Join(c.cfg.dir, "key")
	err := os.WriteFile(keyFile, []byte(encryption.NewKeyLine()), 0o600)
	env := append(server.Env(), "KONSUL_ENCRYPTION_KEY_FILE="+keyFile)
	for _, setting := range env { // for the listing and the restore
		name, value, _ := strings.Cut(setting, "=")
		err = cmp.Or(err, os.Setenv(name, value))
	}
	if err != nil {
		return err
	}
	c.plain, err = startKonsul(ctx, &c.cfg, filepath.Join(c.cfg.dir, "konsul"), "konsul-http", false, env...)
	if err != nil {
		return err
	}
	defer c.plain.stop()
	env = append(env, "KONSUL_BACKUP_DESTINATION="+destination, "KONSUL_BACKUP_INCREMENT_INTERVAL="+c.interval.String())
	c.saving, err = startKonsul(ctx, &c.cfg, filepath.Join(c.cfg.dir, withBackup), withBackup, false, env...)
	if err != nil {
		return err
	}
	defer c.saving.stop()
	if err := cmp.Or(preload(ctx, c.cfg.dataset(), c.saving), preload(ctx, c.cfg.dataset(), c.plain)); err != nil {
		return err
	}
	begin := time.Now()
	if err := c.measure(ctx); err != nil {
		return err
	}
	chain, err := c.awaitChain(ctx)
	if err != nil {
		return err
	}
	return errors.Join(c.checkIncrements(chain, begin), c.checkRestore(ctx))
}

// maxCost is the share of the puts that continuous backup may cost.
const maxCost = 0.05

// measure loads both clusters at the same time. In turns, the speed of a shared machine varies by
// far more than maxCost. The clusters compete for the processors, so the cost follows from the CPU
// time for a put, which limits the puts a second.
func (c *continuousRun) measure(ctx context.Context) error {
	var costs []float64
	for rep := range c.cfg.repetitions {
		c.cfg.warmup = 0
		if rep == 0 {
			c.cfg.warmup = c.interval // so that each measured increment has its full size
		}
		var pair [2]measurement
		var errs [2]error
		var wg sync.WaitGroup
		for i, s := range []system{c.plain, c.saving} {
			t := trial{
				system:     s,
				addresses:  s.members(0),
				workload:   "put",
				clients:    c.cfg.clients[0],
				repetition: rep + 1,
			}
			wg.Go(func() { pair[i], errs[i] = t.measure(ctx, &c.cfg) })
		}
		wg.Wait()
		if err := errors.Join(errs[:]...); err != nil {
			return err
		}
		for _, m := range pair {
			fmt.Println(m)
		}
		costs = append(costs, 1-pair[0].ServerCPU/pair[1].ServerCPU)
	}
	slices.Sort(costs)
	cost := costs[len(costs)/2]
	fmt.Printf("continuous backup costs %.1f %% of the puts for a second of CPU time; all pairs: %.3f\n",
		100*cost, costs)
	if cost > maxCost {
		return fmt.Errorf("the cost is above %.0f %%", 100*maxCost)
	}
	return nil
}

// awaitChain writes a last key, and returns the backups when they include it.
func (c *continuousRun) awaitChain(ctx context.Context) (chain backup.Catalog, err error) {
	var put client.PutResult
	body := map[string]string{"value": "1"}
	if err := c.saving.request(ctx, http.MethodPut, c.saving.leader+"/kv/last", body, &put); err != nil {
		return nil, err
	}
	store, err := backup.NewStore(destination, backup.StoreOptions{})
	if err != nil {
		return nil, err
	}
	err = c.saving.ready(ctx, func() (err error) {
		chain, _, err = backup.Scan(ctx, store, nil)
		if err == nil && chain.Last().Header.Index < put.ModifyIndex {
			err = fmt.Errorf("the backups end at index %d, the writes at %d",
				chain.Last().Header.Index, put.ModifyIndex)
		}
		return err
	})
	return chain, err
}

// checkIncrements describes the backups after begin. It fails unless the measurements had the
// planned increments.
func (c *continuousRun) checkIncrements(chain backup.Catalog, begin time.Time) error {
	var sizes []int64
	var slowest time.Duration
	for _, b := range chain {
		if b.Time().Before(begin) {
			continue
		}
		if b.Header.Since == 0 {
			return fmt.Errorf("the schedule saved the full backup %s instead of an increment", b.Name)
		}
		if at, ok := c.stored.Load(path.Base(b.Name)); ok {
			sizes = append(sizes, b.Size)
			slowest = max(slowest, at.(time.Time).Sub(b.Time()))
		}
	}
	if want := c.cfg.repetitions * int(c.cfg.duration/c.interval); len(sizes) < want {
		return fmt.Errorf("%d increments arrived, want at least %d", len(sizes), want)
	}
	fmt.Printf("%d increments, median %.1f MB; the slowest took %.2f s with its upload\n",
		len(sizes), float64(middle(sizes))/1e6, slowest.Seconds())
	return nil
}

// checkRestore restores the bucket into the cluster without backups, and compares their exports.
func (c *continuousRun) checkRestore(ctx context.Context) error {
	restore := exec.CommandContext(ctx, c.cfg.binary, "backup", "restore", destination, "--yes",
		"--http-addr", c.plain.leader)
	if out, err := restore.CombinedOutput(); err != nil {
		return fmt.Errorf("restoring the chain: %w: %s", err, out)
	}
	var sums []string
	for _, k := range []*konsul{c.plain, c.saving} {
		api, err := client.New(client.Config{Addresses: k.addresses})
		if err != nil {
			return err
		}
		sum := sha256.New()
		if _, err := api.Backups().Export(ctx, sum, client.ExportOptions{}); err != nil {
			return err
		}
		sums = append(sums, string(sum.Sum(nil)))
	}
	if sums[0] != sums[1] {
		return errors.New("the restored keys differ from the cluster's keys")
	}
	fmt.Println("the chain restores all keys")
	return nil
}
