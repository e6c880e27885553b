package compare

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/neogan74/konsul/bench/loadgen"
	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/test/harness"
)

// backupRun measures a backup of a cluster of three, alone and under load:
//
//	go run ./bench backup -dir D -keys 4000000 -only load
//	go run ./bench backup -dir D -keys 4000000 -only measure
type backupRun struct {
	cfg     config
	only    string
	clients int
	settle  time.Duration
	before  time.Duration
	rounds  int
}

func runBackup(ctx context.Context, args []string) error {
	var b backupRun
	f := flag.NewFlagSet("bench backup", flag.ContinueOnError)
	f.StringVar(&b.cfg.binary, "konsul", "bin/konsul", "the Konsul binary")
	f.StringVar(&b.cfg.dir, "dir", "", "directory for the data, which is kept")
	f.StringVar(&b.only, "only", "", "load or measure; default both")
	f.Uint64Var(&b.cfg.keys, "keys", 4_000_000, "keys to load")
	f.IntVar(&b.cfg.valueSize, "value-size", 256,
		"size of a value in bytes; values are random, so they cannot be compressed")
	f.IntVar(&b.clients, "clients", 64, "writers while a backup is taken")
	f.DurationVar(&b.settle, "settle", 20*time.Second,
		"pause after the first backup, while the members verify their data")
	f.DurationVar(&b.before, "before", 8*time.Second, "load before each backup, for comparison")
	f.IntVar(&b.rounds, "rounds", 5, "backups to take, alone and under load; medians are printed")
	if err := f.Parse(args); err != nil {
		return err
	}
	if b.cfg.dir == "" {
		return errors.New("backup: -dir is required")
	}
	dir, err := filepath.Abs(filepath.Join(b.cfg.dir, fmt.Sprint(b.cfg.valueSize), "konsul"))
	if err != nil {
		return err
	}
	s, err := startKonsul(ctx, &b.cfg, dir, "konsul", false)
	if err != nil {
		return err
	}
	defer s.stop()
	if b.only != "measure" {
		if err := preload(ctx, b.cfg.dataset(), s); err != nil {
			return err
		}
	}
	if b.only == "load" {
		return nil
	}
	return b.measure(ctx, s)
}

// saveFromFollower takes a backup on a follower and returns its size in bytes.
func saveFromFollower(ctx context.Context, s *konsul) (int64, error) {
	address := s.addresses[0]
	if address == s.leader {
		address = s.addresses[1]
	}
	c, err := client.New(client.Config{Addresses: []string{address}})
	if err != nil {
		return 0, err
	}
	made, err := c.Backups().Save(ctx, "backup-konsul", client.BackupOptions{Overwrite: true})
	return made.SizeBytes, err
}

func (b *backupRun) measure(ctx context.Context, s *konsul) error {
	gb := float64(b.cfg.keys) * float64(b.cfg.valueSize+len("bench/0000000000")) / 1e9
	// A member that has just started reads and checks all of its data anyway.
	if _, err := saveFromFollower(ctx, s); err != nil {
		return err
	}
	harness.Hold(ctx, b.settle)
	var alone []float64
	for range b.rounds {
		begin := time.Now()
		size, err := saveFromFollower(ctx, s)
		if err != nil {
			return err
		}
		alone = append(alone, time.Since(begin).Seconds()/gb)
		fmt.Printf("%s, %.2f GB in values of %d bytes: alone %.1f s/GB, file %d MB\n",
			s.name(), gb, b.cfg.valueSize, alone[len(alone)-1], size>>20)
	}
	rounds, err := b.underLoad(ctx, s)
	if err != nil {
		return err
	}
	var took, before, meanwhile, share []float64
	for _, r := range rounds {
		took = append(took, r.took.Seconds()/gb)
		before = append(before, r.before)
		meanwhile = append(meanwhile, r.meanwhile)
		share = append(share, 100*r.meanwhile/r.before)
		fmt.Printf("beside %d writers: %.1f s/GB, puts %.0f/s before, %.0f/s meanwhile\n",
			b.clients, r.took.Seconds()/gb, r.before, r.meanwhile)
	}
	fmt.Printf("| %s | %d B | %.1f s/GB | %.1f s/GB | %.0f/s | %.0f/s (%.0f %%) |\n", s.name(), b.cfg.valueSize,
		middle(alone), middle(took), middle(before), middle(meanwhile), middle(share))
	return nil
}

// loadedBackup is one backup under load: its duration and the puts per second.
type loadedBackup struct {
	took              time.Duration
	before, meanwhile float64
}

// underLoad takes backups while clients write, with pauses in between.
func (b *backupRun) underLoad(ctx context.Context, s *konsul) (rounds []loadedBackup, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var done atomic.Int64
	target := &loadgen.HTTPTarget{Addresses: s.addresses, Prefix: keyPrefix}
	load := loadgen.Config{Target: target, Workload: loadgen.WorkloadPut, Clients: b.clients, Duration: time.Hour,
		Keys: 10_000, ValueSize: 256, ProgressEvery: 20 * time.Millisecond, Progress: func(p loadgen.Progress) {
			done.Store(p.Done)
		}}
	ended := make(chan error, 1)
	go func() {
		_, err := loadgen.Run(ctx, load)
		cancel()
		ended <- err
	}()
	harness.Hold(ctx, 2*time.Second)
	for len(rounds) < b.rounds && ctx.Err() == nil {
		begin, first := time.Now(), done.Load()
		harness.Hold(ctx, b.before)
		from, second := time.Now(), done.Load()
		if _, err := saveFromFollower(ctx, s); err != nil {
			return nil, err
		}
		to, third := time.Now(), done.Load()
		rounds = append(rounds, loadedBackup{to.Sub(from),
			float64(second-first) / from.Sub(begin).Seconds(), float64(third-second) / to.Sub(from).Seconds()})
	}
	cancel()
	if err := <-ended; err != nil && len(rounds) < b.rounds { // otherwise the end of the load is intended
		return nil, err
	}
	return rounds, nil
}
