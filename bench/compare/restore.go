package compare

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/neogan74/konsul/bench/loadgen"
	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/clock/sleep"
	"github.com/neogan74/konsul/test/harness"
)

// runRestore measures how a large restore disturbs a cluster whose clients continue to write. Each
// system restores the same backup into a new cluster.
func runRestore(ctx context.Context, args []string) (err error) {
	var cfg config
	f := flag.NewFlagSet("bench restore", flag.ContinueOnError)
	f.StringVar(&cfg.binary, "konsul", "bin/konsul", "the Konsul binary")
	f.StringVar(&cfg.before, "before", "bin/konsul-before", "the binary of the system konsul-before")
	f.StringVar(&cfg.dir, "dir", ".", "where to create the temporary directory for all data; it selects the disk")
	systems := f.String("systems", "konsul", "systems to compare; also konsul-before; the first creates the backup")
	f.Uint64Var(&cfg.keys, "keys", 250_000, "keys in the backup")
	f.IntVar(&cfg.valueSize, "value-size", 4000, "size of a value in bytes")
	if err := f.Parse(args); err != nil {
		return err
	}
	if cfg.keys < 1 {
		return errors.New("keys must be above 0")
	}
	cfg.systems, err = parseSystems(*systems, "konsul", "konsul-before")
	if err != nil {
		return err
	}
	if err := cfg.isolate(); err != nil {
		return err
	}
	defer os.RemoveAll(cfg.dir)
	b := backupFile{filepath.Join(cfg.dir, "backup"), cfg.dataset()}
	single := cfg
	single.members = 1 // loads the keys faster than three
	err = withCluster(ctx, single, cfg.systems[0], func(s system) error { return b.create(ctx, s) })
	if err != nil {
		return fmt.Errorf("creating the backup: %w", err)
	}
	fmt.Printf("A restore of %d keys with values of %d bytes:\n\n", cfg.keys, cfg.valueSize)
	fmt.Println("| system | duration | elections | longest time without a write | failed calls |")
	fmt.Println("|---|--:|--:|--:|--:|")
	for _, name := range cfg.systems {
		err := withCluster(ctx, cfg, name, func(s system) error { return b.measure(ctx, s) })
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	return nil
}

// backupFile is a backup of a dataset.
type backupFile struct {
	path string
	data dataset
}

// create writes the data to the system, and downloads the backup.
func (b backupFile) create(ctx context.Context, s system) error {
	if err := preload(ctx, b.data, s); err != nil {
		return err
	}
	c, err := client.New(client.Config{Addresses: s.members(0)})
	if err != nil {
		return err
	}
	defer c.CloseIdleConnections()
	file, err := os.Create(b.path)
	if err != nil {
		return err
	}
	err = c.Backups().Download(ctx, file, client.BackupOptions{})
	// Without the sync, the kernel would write the file during the first measurement.
	return errors.Join(err, file.Sync(), file.Close())
}

// measure restores the backup while clients write, and prints the system's row.
func (b backupFile) measure(ctx context.Context, s system) error {
	clients, err := connectEach(s, members)
	if err != nil {
		return err
	}
	defer closeAll(clients)
	var begin, end time.Time
	var elections uint64
	calls, err := writeDuring(ctx, clients, defaultValueSize, func() (err error) {
		harness.Hold(ctx, writersWarmup)
		elections, err = countElections(ctx, s, func() error {
			begin = time.Now()
			if err := b.restore(ctx, s.(*konsul)); err != nil {
				return fmt.Errorf("restoring the backup: %w", err)
			}
			end = time.Now()
			return sleep.For(ctx, callTimeout) // lets the calls finish that started during the restore
		})
		return err
	})
	if err != nil {
		return err
	}
	m, err := impactOf(calls, begin, end.Add(callTimeout))
	if err != nil {
		return err
	}
	fmt.Printf("| %s | %.1f s | %d | %s | %d of %d |\n",
		s.name(), end.Sub(begin).Seconds(), elections, m.worstWait(), m.failedCalls, m.calls)
	return nil
}

// restore uploads the backup, and waits until each member serves its last key.
func (b backupFile) restore(ctx context.Context, k *konsul) error {
	file, err := os.Open(b.path)
	if err != nil {
		return err
	}
	defer file.Close()
	clients, err := connectEach(k, 1)
	if err != nil {
		return err
	}
	defer closeAll(clients)
	leader := clients[0].(konsulTarget).Client
	if _, err := leader.Backups().RestoreFrom(ctx, file, client.RestoreOptions{}); err != nil {
		return err
	}
	get := loadgen.Op{Kind: loadgen.Get, Key: b.data.keys - 1}
	for _, c := range clients {
		if err := k.ready(ctx, func() error { return callOnce(ctx, c, get) }); err != nil {
			return err
		}
	}
	return nil
}
