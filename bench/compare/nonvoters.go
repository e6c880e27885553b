package compare

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/neogan74/konsul/client"
)

// withNonVoters is the kind of the cluster that has non-voters.
const withNonVoters = "konsul-non-voters"

// nonVoterRow is one load on one node, with its repetitions.
type nonVoterRow struct {
	cluster           *konsul
	workload, address string
	clients           int
	results           []measurement
}

// runNonVoters compares three voters with three voters that have non-voters.
func runNonVoters(ctx context.Context, args []string) error {
	cfg, err := parseNonVoters(args)
	if err != nil {
		return err
	}
	if err := cfg.isolate(); err != nil {
		return err
	}
	defer os.RemoveAll(cfg.dir)
	voters := *cfg
	voters.members = members
	plain, err := startKonsul(ctx, &voters, filepath.Join(cfg.dir, "konsul"), "konsul", false)
	if err != nil {
		return err
	}
	defer plain.stop()
	larger, err := startKonsul(ctx, cfg, filepath.Join(cfg.dir, withNonVoters), withNonVoters, false)
	if err != nil {
		return err
	}
	defer larger.stop()
	if err := larger.demote(ctx); err != nil {
		return err
	}
	if err := cfg.dataset().write(ctx, []system{plain, larger}); err != nil {
		return err
	}
	rows := nonVoterRows(cfg, plain, larger)
	if err := measureRows(ctx, cfg, rows); err != nil {
		return err
	}
	nonVoterTable(os.Stdout, rows)
	return nil
}

func parseNonVoters(args []string) (c *config, err error) {
	c = &config{keys: defaultKeys, valueSize: defaultValueSize}
	f := flag.NewFlagSet("bench non-voters", flag.ContinueOnError)
	count := f.Int("count", 2, "number of non-voters")
	clients := f.String("clients", "1,64", "numbers of concurrent callers")
	f.StringVar(&c.binary, "konsul", "bin/konsul", "the Konsul binary")
	f.StringVar(&c.dir, "dir", ".", "where to create the temporary directory for all data; it selects the disk")
	f.DurationVar(&c.duration, "duration", 2500*time.Millisecond, "duration of one measurement")
	f.DurationVar(&c.warmup, "warmup", 500*time.Millisecond, "duration of the load before each measurement")
	f.IntVar(&c.repetitions, "repetitions", 3, "measurements of each kind; the medians are printed")
	if err := f.Parse(args); err != nil {
		return nil, err
	}
	if *count < 1 || c.repetitions < 1 {
		return nil, errors.New("count and repetitions must be above 0")
	}
	c.members = members + *count
	c.clients, err = numbers(*clients)
	return c, err
}

// nonVoters returns the addresses of all nodes except the leader and two followers.
func (k *konsul) nonVoters() []string { return k.members(0)[members:] }

// demote takes the votes of k.nonVoters away.
func (k *konsul) demote(ctx context.Context) error {
	c, err := client.New(client.Config{Addresses: []string{k.leader}})
	if err != nil {
		return err
	}
	defer c.CloseIdleConnections()
	peers, err := c.Cluster().Peers(ctx)
	if err != nil {
		return err
	}
	voters := len(peers)
	for _, p := range peers {
		host, _, _ := strings.Cut(p.Address, ":")
		if !slices.Contains(k.nonVoters(), k.scheme()+host+":8500") {
			continue
		}
		demotion := client.JoinRequest{NodeID: p.ID, Address: p.Address, Voter: new(false)}
		if _, err := c.Cluster().Join(ctx, demotion); err != nil {
			return fmt.Errorf("taking the vote of %s away: %w", p.Address, err)
		}
		voters--
	}
	if voters != members {
		return fmt.Errorf("the cluster has %d voters instead of %d", voters, members)
	}
	return nil
}

func nonVoterRows(cfg *config, plain, larger *konsul) (rows []*nonVoterRow) {
	for _, n := range cfg.clients {
		rows = append(rows,
			&nonVoterRow{clients: n, cluster: plain, workload: "put", address: plain.leader},
			&nonVoterRow{clients: n, cluster: larger, workload: "put", address: larger.leader},
			&nonVoterRow{clients: n, cluster: larger, workload: "get", address: larger.leader},
			&nonVoterRow{clients: n, cluster: larger, workload: "get", address: larger.nonVoters()[0]},
			&nonVoterRow{clients: n, cluster: larger, workload: "get-stale", address: larger.nonVoters()[0]})
	}
	return rows
}

// measureRows measures the rows in turn, so that changes in the machine's speed affect all of them.
func measureRows(ctx context.Context, cfg *config, rows []*nonVoterRow) error {
	for rep := range cfg.repetitions {
		for _, r := range rows {
			t := trial{
				system:     r.cluster,
				addresses:  []string{r.address},
				workload:   r.workload,
				clients:    r.clients,
				repetition: rep + 1,
			}
			m, err := t.measure(ctx, cfg)
			if err != nil {
				return fmt.Errorf("%s at %s: %w", r.workload, r.address, err)
			}
			if m.Failed > 0 {
				return fmt.Errorf("%s at %s: operations failed: %v", r.workload, r.address, m.Errors)
			}
			r.results = append(r.results, m)
			fmt.Fprintln(os.Stderr, m)
		}
	}
	return nil
}

func nonVoterTable(w io.Writer, rows []*nonVoterRow) {
	fmt.Fprintln(w, "| workload | callers | non-voters | sent to | ops/s | leader's CPU, "+
		"us/op | its resident MB | a non-voter's CPU, us/op | its resident MB |")
	fmt.Fprintln(w, "|---|--:|--:|---|--:|--:|--:|--:|--:|")
	for _, r := range rows {
		k := r.cluster
		role := "non-voter"
		if r.address == k.leader {
			role = "leader"
		}
		nonVoter := " | "
		if len(k.nonVoters()) > 0 {
			nonVoter = r.cellsOf(k.nonVoters()[0])
		}
		fmt.Fprintf(w, "| %s | %d | %d | %s | %.0f | %s | %s |\n", r.workload, r.clients, len(k.nonVoters()), role,
			median(r.results, throughputOf), r.cellsOf(k.leader), nonVoter)
	}
}

// cellsOf returns the median CPU time and memory of a node.
func (r *nonVoterRow) cellsOf(address string) string {
	i := slices.Index(r.cluster.addresses, address)
	cpu := median(r.results, func(m measurement) float64 { return m.Members[i].CPU })
	resident := median(r.results, func(m measurement) int64 { return m.Members[i].Memory.Resident })
	return fmt.Sprintf("%.1f | %d", cpu, resident/1e6)
}
