package compare

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

const (
	// slowSync is the time that a slow disk adds to each sync.
	slowSync = 300 * time.Millisecond
	// crawlingSync is the same for a disk that is hardly usable.
	crawlingSync = 1500 * time.Millisecond
	// All members stop for shortPause in each pauseInterval.
	shortPause    = 700 * time.Millisecond
	pauseInterval = 2 * time.Second
	// lowestPriority gives a thread about 1.5 % of the processor time of an ordinary one.
	lowestPriority = 19
	// largePacket is the size in bytes from which a packet is lost. Heartbeats are smaller.
	largePacket = 1400
)

// injector causes faults in one cluster. Its methods take the position of a member.
type injector struct {
	system system
	// dir receives the output of strace.
	dir string
	// checks return an error if a fault has had no effect.
	checks   []func() error
	cleanups []func() error
}

// verify returns an error unless each fault has had its effect, and all members other than the
// faulty one are running.
func (in *injector) verify(faulty int) (err error) {
	for _, check := range in.checks {
		err = errors.Join(err, check())
	}
	for member := range members {
		if member != faulty && !in.system.process(member).Running() {
			err = errors.Join(err, fmt.Errorf("member %d has ended unexpectedly", member+1))
		}
	}
	return err
}

// cleanUp ends the pauses, and removes the tracers, the busy loops and the firewall rules.
func (in *injector) cleanUp() (err error) {
	for _, cleanup := range in.cleanups {
		err = errors.Join(err, cleanup())
	}
	return err
}

// kill needs no check, because it waits for the end of the process.
func (in *injector) kill(member int) error { return in.system.process(member).Kill() }

func (in *injector) freeze(member int) error {
	pid := in.system.process(member).PID()
	in.checks = append(in.checks, func() error { return expectStatus(pid, stopped) })
	return syscall.Kill(pid, syscall.SIGSTOP)
}

// pauseAll stops all members together, again and again, as a host does that they share.
func (in *injector) pauseAll(int) error {
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() {
		var err error
		for err == nil && ctx.Err() == nil {
			err = in.signalAll(syscall.SIGSTOP)
			harness.Hold(ctx, shortPause)
			err = errors.Join(err, in.signalAll(syscall.SIGCONT))
			harness.Hold(ctx, pauseInterval-shortPause)
		}
		ended <- err
	}()
	in.cleanups = append(in.cleanups, func() error {
		cancel()
		return <-ended
	})
	return testkit.Poll(shortPause, func() error { return expectStatus(in.system.process(0).PID(), stopped) })
}

func (in *injector) signalAll(signal syscall.Signal) (err error) {
	for _, pid := range in.system.pids() {
		err = errors.Join(err, syscall.Kill(pid, signal))
	}
	return err
}

// starveBy returns a fault in which busy loops, so many for each processor, take nearly all time
// from the members. The clients keep their priority.
func starveBy(busyLoops int) func(*injector, int) error {
	return func(in *injector, _ int) error { return in.starve(busyLoops) }
}

func (in *injector) starve(busyLoops int) error {
	for _, pid := range in.system.pids() {
		// A member leads a process group, and only a group's priority applies to all threads.
		if err := syscall.Setpriority(syscall.PRIO_PGRP, pid, lowestPriority); err != nil {
			return fmt.Errorf("lowering the priority of process %d: %w", pid, err)
		}
	}
	for range busyLoops * runtime.NumCPU() {
		loop, err := harness.StartProcess([]string{"sh", "-c", "while :; do :; done"}, nil, "", os.DevNull)
		if err != nil {
			return err
		}
		in.cleanups = append(in.cleanups, loop.Kill)
		in.checks = append(in.checks, func() error { return expectStatus(loop.PID(), "State:\tR (running)") })
	}
	return nil
}

// crawlAllDisks adds crawlingSync to each sync of each member.
func (in *injector) crawlAllDisks(int) error { return in.delayAllSyncs(crawlingSync) }

func (in *injector) hangDisk(member int) error { return in.delaySyncs(member, time.Hour) }

// slowAllDisks adds slowSync to each sync of each member.
func (in *injector) slowAllDisks(ctx context.Context, c Target) error {
	if err := in.delayAllSyncs(slowSync); err != nil {
		return err
	}
	begin := time.Now()
	if err := callOnce(ctx, c, smallPut); err != nil {
		return fmt.Errorf("writing with slow disks: %w", err)
	}
	took := time.Since(begin)
	if took < slowSync {
		return fmt.Errorf("a put took %s, although each sync should take %s", took, slowSync)
	}
	return nil
}

// delayAllSyncs calls delaySyncs for each member.
func (in *injector) delayAllSyncs(delay time.Duration) error {
	for member := range members {
		if err := in.delaySyncs(member, delay); err != nil {
			return err
		}
	}
	return nil
}

// delaySyncs attaches strace to a member, which then delays the return of each sync.
func (in *injector) delaySyncs(member int, delay time.Duration) error {
	pid := in.system.process(member).PID()
	trace := filepath.Join(in.dir, fmt.Sprint("strace-", pid))
	log := trace + ".log"
	argv := []string{"strace", "-f", "-qq", "-p", strconv.Itoa(pid), "-o", trace, "-e", "signal=none",
		"-e", "trace=" + syncCalls, "-e", fmt.Sprintf("inject=%s:delay_exit=%dms", syncCalls, delay.Milliseconds())}
	tracer, err := harness.StartProcess(argv, nil, "", log)
	if err != nil {
		return err
	}
	in.cleanups = append(in.cleanups, tracer.Kill)
	in.checks = append(in.checks, func() error {
		if !tracer.Running() && in.system.process(member).Running() {
			return fmt.Errorf("strace has detached from member %d", member+1)
		}
		info, err := os.Stat(trace)
		if err == nil && info.Size() == 0 {
			return fmt.Errorf("strace has delayed no sync of member %d", member+1)
		}
		return err
	})
	return testkit.Poll(callTimeout, func() error {
		if !tracer.Running() {
			message, _ := os.ReadFile(log) // for the error only
			return testkit.Permanent(fmt.Errorf("strace cannot attach to member %d: %s", member+1, message))
		}
		return expectStatus(pid, fmt.Sprint("TracerPid:\t", tracer.PID()))
	})
}

// stopped is the status of a thread after SIGSTOP.
const stopped = "State:\tT (stopped)"

// expectStatus returns an error unless the status file of each thread of a process has this line.
func expectStatus(pid int, line string) error {
	dir := fmt.Sprintf("/proc/%d/task", pid)
	threads, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, thread := range threads {
		status, err := os.ReadFile(filepath.Join(dir, thread.Name(), "status"))
		if err != nil {
			return err
		}
		if !strings.Contains(string(status), "\n"+line+"\n") {
			return fmt.Errorf("thread %s of process %d does not have the status %q", thread.Name(), pid, line)
		}
	}
	return nil
}

// dropLargePackets drops the large packets that a member sends. It needs config.ownGroups, because
// all members connect from 127.0.0.1.
//
// The receiver drops the packets, so that the sender gets no error. The mark is on the connection,
// because the retransmissions of a closed socket have no owner.
func (in *injector) dropLargePackets(member int) error {
	large := fmt.Sprintf("-m length --length %d:", largePacket)
	for _, rule := range []string{
		fmt.Sprintf("INPUT %s -m connmark --mark 1 -j DROP", large),
		fmt.Sprintf("OUTPUT %s -m owner --gid-owner %d -j CONNMARK --set-mark 1", large, firstGroup+member),
	} {
		if err := harness.Shell("iptables -w -I %s", rule); err != nil {
			return err
		}
		in.cleanups = append(in.cleanups, func() error { return harness.Shell("iptables -w -D %s", rule) })
	}
	in.checks = append(in.checks, expectDroppedPackets)
	return nil
}

func expectDroppedPackets() error {
	rule, err := exec.Command("iptables", "-w", "-nvx", "-L", "INPUT", "1").Output()
	var packets int
	if err == nil {
		_, err = fmt.Sscan(string(rule), &packets)
	}
	if err != nil {
		return fmt.Errorf("reading the packet counter of iptables: %w", err)
	}
	if packets == 0 {
		return errors.New("iptables has dropped no packet")
	}
	return nil
}
