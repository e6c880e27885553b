package compare

import (
	"context"
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/neogan74/konsul/internal/clock/sleep"
)

// runLoading measures how long a new cluster takes to store data, and how much disk it then uses.
func runLoading(ctx context.Context, args []string, etcd EtcdClient) (err error) {
	cfg := config{etcdClient: etcd, firstTurn: 1} // a follower, as in a long workload
	f := flag.NewFlagSet("bench loading", flag.ContinueOnError)
	f.StringVar(&cfg.binary, "konsul", "bin/konsul", "the Konsul binary")
	f.StringVar(&cfg.before, "before", "bin/konsul-before", "the binary of the system konsul-before")
	f.StringVar(&cfg.dir, "dir", ".", "where to create the temporary directory for all data; it selects the disk")
	systems := f.String("systems", "konsul,etcd", "systems to compare; also konsul-before")
	megabytes := f.Int("megabytes", 250, "size of all values")
	f.IntVar(&cfg.valueSize, "value-size", 16<<10, "size of a random value in bytes")
	files := f.String("files", "", "use the files below this directory as values, repeatedly if they are too few")
	f.BoolVar(&cfg.leaderOnly, "leader", false, "give the clients only the leader's address")
	f.DurationVar(&cfg.idle, "idle", 30*time.Second, "time without load before the disk use is measured")
	if err := f.Parse(args); err != nil {
		return err
	}
	if *megabytes < 1 || cfg.valueSize < 1 {
		return errors.New("megabytes and value-size must be above 0")
	}
	cfg.systems, err = parseSystems(*systems, "konsul", "konsul-before", "etcd")
	if err != nil {
		return err
	}
	next := randomValues(cfg.valueSize)
	if *files != "" {
		next, err = fileValues(*files)
		if err != nil {
			return err
		}
	}
	l := loading{cfg: &cfg}
	for l.bytes < *megabytes*1e6 {
		value := next(uint64(len(l.values)))
		l.values = append(l.values, value)
		l.bytes += len(value)
	}
	return cfg.isolated(func() error { return l.run(ctx) })
}

// randomValues returns a function that returns a new random value. It is safe for concurrent use.
func randomValues(size int) func(key uint64) []byte {
	return func(uint64) []byte {
		value := make([]byte, size)
		_, _ = rand.Read(value) // never fails
		return value
	}
}

// fileValues returns a function that assigns the files below dir to the keys in turn. It omits
// empty files.
func fileValues(dir string) (func(key uint64) []byte, error) {
	var files [][]byte
	err := filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return err
		}
		content, err := os.ReadFile(path)
		if len(content) > 0 {
			files = append(files, content)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	if len(files) == 0 {
		return nil, fmt.Errorf("%s has no file with content: choose another directory", dir)
	}
	return func(key uint64) []byte { return files[key%uint64(len(files))] }, nil
}

// loading has the values that each system gets, and their total size.
type loading struct {
	cfg    *config
	values [][]byte
	bytes  int
}

func (l loading) run(ctx context.Context) error {
	fmt.Printf("Loading %d values with %d MB:\n\n", len(l.values), l.bytes/1e6)
	fmt.Printf("| system | duration | most MB on a node's disk %s later | as a multiple |\n", l.cfg.idle)
	fmt.Println("|---|--:|--:|--:|")
	for _, name := range l.cfg.systems {
		err := withCluster(ctx, *l.cfg, name, func(s system) error { return l.measure(ctx, s) })
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	return nil
}

// measure writes the values, and prints the system's row.
func (l loading) measure(ctx context.Context, s system) error {
	keys := dataset{keys: uint64(len(l.values))}
	begin := time.Now()
	err := putEach(ctx, keys, s, l.cfg.addressesOf(s, 0), func(key uint64) []byte { return l.values[key] })
	if err != nil {
		return err
	}
	took := time.Since(begin)
	if err := sleep.For(ctx, l.cfg.idle); err != nil {
		return err
	}
	disk := s.diskUse()
	fmt.Printf("| %s | %.2f s | %d | %.2f |\n", s.name(), took.Seconds(), disk/1e6, float64(disk)/float64(l.bytes))
	return s.running()
}
