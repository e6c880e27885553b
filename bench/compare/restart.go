package compare

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/neogan74/konsul/internal/freeport"
	"github.com/neogan74/konsul/test/harness"
)

// restart measures the time from the start of a single node with much data to its first response:
// `go run ./bench restart -keys 1000000`.
type restart struct {
	binary, dir, system string
	keys                int
	valueSize           int
	writes              time.Duration
	cold                bool
}

// restartNode is a single node of one system.
type restartNode interface {
	address() string // of its API
	argv(dir string) []string
	env(dir string) []string
	filler() (filler, error)
	// ready returns nil when the node serves a linearizable read.
	ready(c *http.Client) error
}

func runRestart(ctx context.Context, args []string) error {
	r := restart{}
	f := flag.NewFlagSet("bench restart", flag.ContinueOnError)
	f.StringVar(&r.binary, "konsul", "bin/konsul", "the Konsul binary")
	f.StringVar(&r.dir, "dir", "", "directory for the data, which the next run uses again (default: a temporary one)")
	f.StringVar(&r.system, "system", "konsul", "konsul or etcd")
	f.IntVar(&r.keys, "keys", 1_000_000, "keys to load")
	f.IntVar(&r.valueSize, "value-size", 256, "size of a value in bytes")
	f.DurationVar(&r.writes, "writes", 5*time.Second, "duration of the single puts before a kill")
	f.BoolVar(&r.cold, "cold", false, "empty the system's page cache before each start (needs root)")
	if err := f.Parse(args); err != nil {
		return err
	}
	if r.dir == "" {
		dir, err := os.MkdirTemp(".", ".bench-")
		if err != nil {
			return err
		}
		defer os.RemoveAll(dir)
		r.dir = dir
	}
	return r.run(ctx)
}

func (r *restart) run(ctx context.Context) (err error) {
	r.dir, err = filepath.Abs(r.dir)
	if err != nil {
		return err
	}
	var n restartNode
	switch r.system {
	case "konsul":
		r.binary, err = filepath.Abs(r.binary)
		if err != nil {
			return err
		}
		n = konsulNode{r.binary}
	case "etcd":
		n = etcdNode{}
	default:
		return fmt.Errorf("unknown system %q: use konsul or etcd", r.system)
	}
	dir := filepath.Join(r.dir, fmt.Sprintf("%s-%d", r.system, r.keys))
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	c := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 64}}
	set, err := n.filler()
	if err != nil {
		return err
	}
	p, _, err := r.start(ctx, n, dir, c)
	if err != nil {
		return err
	}
	defer func() { _ = p.Kill() }() // the run is over
	loaded := filepath.Join(dir, "loaded")
	if _, err := os.Stat(loaded); err != nil {
		if err := fill(ctx, set, 1000, dataset{keys: uint64(r.keys), valueSize: r.valueSize}); err != nil {
			return err
		}
		if err := os.WriteFile(loaded, nil, 0o600); err != nil {
			return err
		}
	}
	fmt.Printf("%s, %d keys of %d bytes, %d MB on disk\n", r.system, r.keys, r.valueSize, diskUse(dir)>>20)
	for _, how := range []string{"clean stop", "kill -9 while writing", "kill -9"} {
		if err := r.end(ctx, set, p, how); err != nil {
			return err
		}
		var took time.Duration
		p, took, err = r.start(ctx, n, dir, c)
		if err != nil {
			return err
		}
		read, err := harness.BytesRead(p.PID())
		if err != nil {
			return err
		}
		fmt.Printf("| %s | %d | %s | %.2f s | %d MB read |\n", r.system, r.keys, how, took.Seconds(), read>>20)
	}
	return p.Terminate(60 * time.Second)
}

// end ends the node.
func (r *restart) end(ctx context.Context, set filler, p *harness.Process, how string) error {
	switch how {
	case "clean stop":
		return p.Terminate(60 * time.Second)
	case "kill -9":
		return p.Kill()
	}
	ctx, cancel := context.WithTimeout(ctx, r.writes)
	defer cancel()
	var wg sync.WaitGroup
	var done atomic.Int64
	for w := range 64 {
		wg.Go(func() {
			rnd := rand.NewChaCha8([32]byte{1, byte(w)})
			for ctx.Err() == nil {
				key := benchKey(int(rnd.Uint64() % uint64(r.keys)))
				if set(ctx, []string{key}, [][]byte{randomValue(rnd, r.valueSize)}) == nil {
					done.Add(1)
				}
			}
		})
	}
	<-ctx.Done()
	err := p.Kill()
	wg.Wait()
	fmt.Printf("killed after %d single puts\n", done.Load())
	return err
}

// start starts the node, waits until it is ready, and returns the time that took.
func (r *restart) start(
	ctx context.Context, n restartNode, dir string, c *http.Client,
) (*harness.Process, time.Duration, error) {
	if err := freeport.Check(n.address()); err != nil {
		return nil, 0, err
	}
	if r.cold {
		if err := os.WriteFile("/proc/sys/vm/drop_caches", []byte("3"), 0); err != nil {
			return nil, 0, fmt.Errorf("emptying the page cache: %w", err)
		}
	}
	begin := time.Now()
	log := filepath.Join(dir, "log")
	env := append([]string{"PATH=" + os.Getenv("PATH"), "HOME=" + dir}, n.env(dir)...)
	p, err := harness.StartProcess(n.argv(dir), env, dir, log)
	if err != nil {
		return nil, 0, err
	}
	for {
		err := n.ready(c)
		if err == nil {
			return p, time.Since(begin), nil
		}
		if !p.Running() || ctx.Err() != nil || time.Since(begin) > 10*time.Minute {
			_ = p.Kill()
			return nil, 0, fmt.Errorf("the node did not become ready (%w); its log is %s",
				errors.Join(err, ctx.Err()), log)
		}
		time.Sleep(5 * time.Millisecond) // the resolution of the measurement
	}
}

func diskUse(dir string) (n int64) {
	_ = filepath.WalkDir(dir, func(path string, d os.DirEntry, err error) error { // for the report only
		if info, ierr := d.Info(); err == nil && ierr == nil && !d.IsDir() && !strings.HasSuffix(path, ".wal") {
			n += harness.Blocks(info)
		}
		return nil
	})
	return n
}

func post(c *http.Client, url string, body any, into any) error {
	b, err := json.Marshal(body)
	if err != nil {
		return err
	}
	resp, err := c.Post(url, "application/json", bytes.NewReader(b))
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	data, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s", resp.Status, data)
	}
	if err == nil && into != nil {
		err = json.Unmarshal(data, into)
	}
	return err
}

const konsulRestart, etcdRestart = "127.9.3.1", "127.9.4.1"

type konsulNode struct{ binary string }

func (konsulNode) address() string { return konsulRestart + ":8500" }

func (n konsulNode) argv(string) []string { return []string{n.binary, "agent"} }

func (n konsulNode) env(dir string) []string {
	return []string{
		"KONSUL_HOST=" + konsulRestart, "KONSUL_RAFT_BIND_ADDR=" + konsulRestart + ":7000",
		"KONSUL_DATA_DIR=" + filepath.Join(dir, "data"),
	}
}

func (konsulNode) filler() (filler, error) {
	return konsulFiller(access{}, "http://"+konsulRestart+":8500")
}

func (n konsulNode) ready(c *http.Client) error {
	resp, err := c.Get("http://" + konsulRestart + ":8500/health/ready")
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return errors.New(resp.Status)
	}
	return nil
}

type etcdNode struct{}

func (etcdNode) address() string { return etcdRestart + ":2379" }

func (etcdNode) argv(dir string) []string {
	client, peer := "http://"+etcdRestart+":2379", "http://"+etcdRestart+":2380"
	return []string{
		"etcd", "--name", "m1", "--data-dir", filepath.Join(dir, "data"),
		"--listen-client-urls", client, "--advertise-client-urls", client,
		"--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer, "--initial-cluster", "m1=" + peer,
		"--quota-backend-bytes", strconv.Itoa(32 << 30), "--max-txn-ops", "4096", "--log-level", "error",
	}
}

func (etcdNode) env(string) []string { return nil }

func (etcdNode) filler() (filler, error) { return etcdFiller(access{}, etcdRestart+":2379"), nil }

func (etcdNode) ready(c *http.Client) error {
	key := base64.StdEncoding.EncodeToString([]byte(benchKey(0)))
	return post(c, "http://"+etcdRestart+":2379/v3/kv/range", map[string]string{"key": key}, nil)
}
