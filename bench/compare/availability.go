package compare

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/neogan74/konsul/internal/clock/sleep"
	"github.com/neogan74/konsul/test/harness"
)

const (
	// heldLockTTL is below both clients' defaults, so that a lock can expire in a short fault.
	heldLockTTL = 10 * time.Second
	// minFaultDuration gives a client time to notice that its lock has expired.
	minFaultDuration = heldLockTTL + 2*time.Second
	// writersWarmup is how long the clients write before a fault or a restore.
	writersWarmup = 1500 * time.Millisecond
)

// availabilityRow is a row of `bench availability`.
type availabilityRow struct {
	name, title string
	// fault is nil in the row that measures the delay of a watch.
	fault func(in *injector, member int) error
	// follower applies the fault to a follower instead of the leader.
	follower bool
	// slowDisks slows down the syncs of all members before the fault.
	slowDisks bool
	// firewall is set if the fault uses iptables.
	firewall bool
	// valueSize replaces defaultValueSize, unless it is 0.
	valueSize int
	// tools are the programs that the row runs as root.
	tools []string
}

var availabilityRows = []availabilityRow{
	{name: "killed", title: "leader killed", fault: (*injector).kill},
	{name: "slow-disks", title: "leader killed, every fsync takes 300 ms", fault: (*injector).kill,
		slowDisks: true, tools: []string{"strace"}},
	{name: "frozen", title: "leader frozen", fault: (*injector).freeze},
	{name: "frozen-follower", title: "the client's follower frozen", fault: (*injector).freeze, follower: true},
	{name: "hung-disk", title: "leader's disk hangs", fault: (*injector).hangDisk, tools: []string{"strace"}},
	{name: "large-packets", title: "leader's large packets are lost", fault: (*injector).dropLargePackets,
		firewall: true, valueSize: 2 << 10, tools: []string{"iptables", "ip", "unshare", "setpriv"}},
	{name: "all-pause", title: "all nodes pause for 0.7 s, every 2 s", fault: (*injector).pauseAll},
	{name: "starved", title: "starved processors", fault: starveBy(2)},
	{name: "starved-twice", title: "the same, with half the processor time", fault: starveBy(4)},
	{name: "slow-syncs", title: "every fsync takes 1.5 s", fault: (*injector).crawlAllDisks, tools: []string{"strace"}},
	{name: "watch", title: "from a put to a watch, in a quiet cluster"},
}

// checkTools returns an error if this process cannot run the row's tools.
func (row availabilityRow) checkTools() error {
	for _, tool := range row.tools {
		if os.Geteuid() != 0 {
			return fmt.Errorf("the row %s needs root for %s: run as root, or omit it from -rows", row.name, tool)
		}
		if _, err := exec.LookPath(tool); err != nil {
			return fmt.Errorf("the row %s needs %s: install that, or omit the row from -rows", row.name, tool)
		}
	}
	return nil
}

// availabilityRun has the options and results of `bench availability`.
type availabilityRun struct {
	config
	rows []availabilityRow
	// versions has the version of each system.
	versions map[string]string
	// results has the repetitions of each row and system.
	results map[rowAndSystem][]impact
}

type rowAndSystem struct{ row, system string }

func parseAvailability(args []string) (*availabilityRun, error) {
	r := &availabilityRun{versions: map[string]string{}, results: map[rowAndSystem][]impact{}}
	var names []string
	for _, row := range availabilityRows {
		names = append(names, row.name)
	}
	f := flag.NewFlagSet("bench availability", flag.ContinueOnError)
	f.StringVar(&r.binary, "konsul", "bin/konsul", "the Konsul binary")
	f.StringVar(&r.before, "before", "bin/konsul-before", "the binary of the system konsul-before")
	f.StringVar(&r.dir, "dir", ".", "where to create the temporary directory for all data; it selects the disk")
	systems := f.String("systems", "konsul,etcd", "systems to compare; also konsul-before")
	rows := f.String("rows", strings.Join(names, ","),
		"rows to measure; slow-disks, hung-disk and slow-syncs need root and strace, "+
			"large-packets needs root and iptables")
	f.DurationVar(&r.duration, "duration", minFaultDuration, "duration of each fault")
	f.IntVar(&r.repetitions, "repetitions", 1, "measurements of each row and system")
	if err := f.Parse(args); err != nil {
		return nil, err
	}
	if r.repetitions < 1 || r.duration < minFaultDuration {
		return nil, fmt.Errorf("repetitions must be above 0, and duration must be at least %s", minFaultDuration)
	}
	for name := range strings.SplitSeq(*rows, ",") {
		i := slices.Index(names, name)
		if i < 0 {
			return nil, fmt.Errorf("unknown row %q: use one of %s", name, strings.Join(names, ", "))
		}
		r.rows = append(r.rows, availabilityRows[i])
	}
	var err error
	r.systems, err = parseSystems(*systems, "konsul", "konsul-before", "etcd")
	return r, err
}

// parseSystems splits a list at its commas, and accepts only the supported names.
func parseSystems(list string, supported ...string) ([]string, error) {
	names := strings.Split(list, ",")
	for _, name := range names {
		if !slices.Contains(supported, name) {
			return nil, fmt.Errorf("unsupported system %q: use one of %s", name, strings.Join(supported, ", "))
		}
	}
	return names, nil
}

// runAvailability measures how long clients cannot write while a member is dead or slow.
func runAvailability(ctx context.Context, args []string, etcd EtcdClient) error {
	r, err := parseAvailability(args)
	if err != nil {
		return err
	}
	r.etcdClient = etcd
	for _, row := range r.rows {
		err = errors.Join(err, row.checkTools())
	}
	if err != nil {
		return err
	}
	if slices.ContainsFunc(r.rows, func(row availabilityRow) bool { return row.firewall }) {
		if err := harness.EnterNamespaces(); err != nil {
			return fmt.Errorf("creating a network namespace for the firewall rules: %w", err)
		}
		r.ownGroups = true
	}
	if err := r.isolate(); err != nil {
		return err
	}
	defer os.RemoveAll(r.dir)
	err = r.measureAll(ctx)
	r.report(os.Stdout)
	return err
}

// measureAll gives each measurement a new cluster. It continues after a measurement has failed, and
// returns all errors.
func (r *availabilityRun) measureAll(ctx context.Context) (failures error) {
	for rep := range r.repetitions {
		for _, row := range r.rows {
			for i := range r.systems {
				name := r.systems[(i+rep)%len(r.systems)]
				err := withCluster(ctx, r.config, name, func(s system) error { return r.measure(ctx, s, row) })
				if ctx.Err() != nil {
					return errors.Join(failures, context.Cause(ctx))
				}
				if err != nil {
					failures = errors.Join(failures, fmt.Errorf("%s, %s: %w", name, row.name, err))
				}
			}
		}
	}
	return failures
}

// measure adds one measurement to the results.
func (r *availabilityRun) measure(ctx context.Context, s system, row availabilityRow) error {
	ctx, cancel := context.WithTimeout(ctx, r.duration+time.Minute)
	defer cancel()
	r.versions[s.name()] = s.version()
	var m impact
	elections, err := countElections(ctx, s, func() (err error) {
		if row.fault == nil {
			m, err = measureWatchDelay(ctx, s)
		} else {
			m, err = r.measureWithLocks(ctx, s, row)
		}
		return err
	})
	if err != nil {
		return err
	}
	m.elections = elections
	key := rowAndSystem{row.name, s.name()}
	r.results[key] = append(r.results[key], m)
	fmt.Fprintf(os.Stderr,
		"%-13s %-15s %d elections  %4d failed calls  %d lost locks  clients, the leader's first: %v\n",
		s.name(), row.name, m.elections, m.failedCalls, m.lostLocks, m.waits)
	return nil
}

// measureWithLocks measures a fault while three clients hold locks. They are separate from the
// writers, because a failed renewal would also move the writes of its client to another member.
func (r *availabilityRun) measureWithLocks(ctx context.Context, s system, row availabilityRow) (m impact, err error) {
	holders, err := connectEach(s, members)
	if err != nil {
		return m, err
	}
	defer closeAll(holders)
	for i, c := range holders {
		abandon, err := c.HoldLock(ctx, fmt.Sprint(keyPrefix, "lock-", i), heldLockTTL)
		if err != nil {
			return m, fmt.Errorf("acquiring a lock: %w", err)
		}
		defer func() {
			lost := abandon()
			m.locks++
			if lost {
				m.lostLocks++
			}
		}()
	}
	return r.measureFault(ctx, s, row)
}

// measureFault causes the row's fault while three clients write.
func (r *availabilityRun) measureFault(ctx context.Context, s system, row availabilityRow) (_ impact, err error) {
	in := &injector{system: s, dir: r.dir}
	defer func() { err = errors.Join(err, in.cleanUp()) }()
	clients, err := connectEach(s, members)
	if err != nil {
		return impact{}, err
	}
	defer closeAll(clients)
	warmup := writersWarmup
	if row.slowDisks {
		if err := in.slowAllDisks(ctx, clients[0]); err != nil {
			return impact{}, err
		}
		warmup *= 2
	}
	var begin time.Time
	calls, err := writeDuring(ctx, clients, cmp.Or(row.valueSize, defaultValueSize), func() error {
		harness.Hold(ctx, warmup)
		member, err := s.findLeader(ctx)
		if err != nil {
			return fmt.Errorf("finding the leader before the fault: %w", err)
		}
		if row.follower {
			member = (member + 1) % members
		}
		begin = time.Now()
		if err := row.fault(in, member); err != nil {
			return err
		}
		if err := sleep.For(ctx, r.duration); err != nil {
			return err
		}
		return in.verify(member)
	})
	if err != nil {
		return impact{}, err
	}
	return impactOf(calls, begin, begin.Add(r.duration))
}

// report prints the table. A cell without a measurement is empty.
func (r *availabilityRun) report(w io.Writer) {
	for _, name := range r.systems {
		fmt.Fprintf(w, "- `%s`: %s\n", name, r.versions[name])
	}
	fmt.Fprintf(w, "\nThe worst client's longest time without a successful write; the median of %d x %s.\n",
		r.repetitions, r.duration)
	fmt.Fprintf(w, "Each of %d clients starts a put every %s with a timeout of %s. The locks have a TTL of %s.\n",
		members, callInterval, callTimeout, heldLockTTL)
	fmt.Fprint(w, "\n| |")
	for _, name := range r.systems {
		fmt.Fprintf(w, " %s | elections | failed calls | lost locks |", name)
	}
	fmt.Fprintf(w, "\n|---|%s\n", strings.Repeat("--:|--:|--:|--:|", len(r.systems)))
	for _, row := range r.rows {
		fmt.Fprintf(w, "| %s |", row.title)
		for _, name := range r.systems {
			fmt.Fprint(w, impactCells(r.results[rowAndSystem{row.name, name}]))
		}
		fmt.Fprintln(w)
	}
}

// impactCells returns four cells: the median wait with its range, and the sums of the elections,
// the failed calls and the lost locks.
func impactCells(repetitions []impact) string {
	if len(repetitions) == 0 {
		return " | | | |"
	}
	var waits []waitTime
	var sum impact
	for _, m := range repetitions {
		waits = append(waits, m.worstWait())
		sum.elections += m.elections
		sum.calls += m.calls
		sum.failedCalls += m.failedCalls
		sum.locks += m.locks
		sum.lostLocks += m.lostLocks
	}
	slices.SortFunc(waits, compareWaits)
	wait := fmt.Sprintf("**%s**", waits[len(waits)/2])
	if len(waits) > 1 {
		wait += fmt.Sprintf(" (%s to %s)", waits[0], waits[len(waits)-1])
	}
	if sum.calls == 0 {
		return fmt.Sprintf(" %s | %d | | |", wait, sum.elections)
	}
	return fmt.Sprintf(" %s | %d | %d of %d | %d of %d |",
		wait, sum.elections, sum.failedCalls, sum.calls, sum.lostLocks, sum.locks)
}
