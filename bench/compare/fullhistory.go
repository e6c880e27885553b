package compare

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"time"

	"github.com/neogan74/konsul/bench/loadgen"
	"github.com/neogan74/konsul/client/wire"
)

// fullHistory is the kind of cluster whose history has the smallest limit.
const fullHistory = "konsul-full"

// measureFullHistory compares the puts of a cluster that thins its history with those of a cluster
// that keeps all changes.
func measureFullHistory(ctx context.Context, cfg config) error {
	cfg.workloads = []string{"put"}
	cfg.warmup = 500 * time.Millisecond
	cfg.leaderOnly = true
	for _, load := range []struct {
		name string
		keys uint64
	}{
		{"overwrites", defaultKeys},
		{"new keys", loadgen.MaxKeys}, // so many that hardly any repeats
	} {
		fmt.Printf("\n%s, %s with a full history\n", output(cfg.binary, "version"), load.name)
		own := cfg
		own.keys = load.keys
		err := own.isolated(func() error { return compareHistories(ctx, &own) })
		if err != nil {
			return fmt.Errorf("%s: %w", load.name, err)
		}
	}
	return nil
}

func compareHistories(ctx context.Context, cfg *config) error {
	full, err := startKonsul(ctx, cfg, filepath.Join(cfg.dir, "full"), fullHistory, false, smallestHistory)
	if err != nil {
		return err
	}
	defer full.stop()
	roomy, err := startKonsul(ctx, cfg, filepath.Join(cfg.dir, "roomy"), "konsul", false, largestHistory)
	if err != nil {
		return err
	}
	defer roomy.stop()
	systems := []system{full, roomy}
	if err := fillHistory(ctx, *cfg, full, systems); err != nil {
		return fmt.Errorf("filling the history: %w", err)
	}
	all, err := measureWorkload(ctx, cfg, systems, "put")
	if err != nil {
		return err
	}
	thinned, err := roomy.thinnedMembers(ctx)
	if err != nil {
		return err
	}
	if thinned > 0 {
		return errors.New("both histories are full: select a disk with more free space with -dir")
	}
	ratioTable(os.Stdout, cfg, all, full.name(), roomy.name())
	medianTable(os.Stdout, cfg, systems, all)
	return nil
}

// fillHistory sends puts until each member of full thins its history. All systems get them, so that
// their tables are equally old.
func fillHistory(ctx context.Context, cfg config, full *konsul, systems []system) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Minute)
	defer cancel()
	cfg.repetitions = 1
	for {
		thinned, err := full.thinnedMembers(ctx)
		if err != nil || thinned == cfg.size() {
			return err
		}
		fmt.Fprintln(os.Stderr, "the next pair only fills the history")
		if _, err := measureWorkload(ctx, &cfg, systems, "put"); err != nil {
			return err
		}
	}
}

// thinnedMembers returns how many members no longer have all changes.
func (k *konsul) thinnedMembers(ctx context.Context) (n int, err error) {
	for _, address := range k.addresses {
		var health wire.Health
		if err := k.request(ctx, http.MethodGet, address+"/health", nil, &health); err != nil {
			return 0, err
		}
		if health.Persistence.History.OldestIndex > 0 {
			n++
		}
	}
	return n, nil
}
