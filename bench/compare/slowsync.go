package compare

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"
)

// syncCalls are the system calls with which both products make data durable.
const syncCalls = "fsync,fdatasync,msync"

// syncTrace is the file in a program's working directory in which strace lists the syncs.
const syncTrace = "syncs"

// withSlowSyncs returns a command line that runs argv with each sync delayed. The program keeps the
// process ID of the command, and strace ends with it.
//
// A seccomp filter stops the program only at the traced calls. But strace stops a new thread at
// every call until the filter has stopped it once. So the trace includes sigaltstack, which each
// thread of a Go program calls at its start.
func withSlowSyncs(delay time.Duration, argv ...string) []string {
	return append([]string{
		"strace", "-D", "-f", "--seccomp-bpf", "-qq", "-o", syncTrace, "-e", "signal=none",
		"-e", "trace=sigaltstack," + syncCalls,
		"-e", fmt.Sprintf("inject=%s:delay_enter=%dus", syncCalls, delay.Microseconds()),
	}, argv...)
}

// delayedSyncs returns the number of syncs that strace has delayed for the program in dir.
func delayedSyncs(dir string) (int, error) {
	trace, err := os.ReadFile(filepath.Join(dir, syncTrace))
	return bytes.Count(trace, []byte("(DELAYED)")), err
}

// timeSlowSync returns the median time of a write and its delayed sync in dir. It runs this program
// under strace, as a member is run.
func timeSlowSync(ctx context.Context, dir string, delay time.Duration, size int) (time.Duration, error) {
	self, err := os.Executable()
	if err != nil {
		return 0, err
	}
	argv := withSlowSyncs(delay, self, syncProbe, strconv.Itoa(size))
	probe := exec.CommandContext(ctx, argv[0], argv[1:]...)
	probe.Dir = dir
	out, err := probe.CombinedOutput()
	if err != nil {
		return 0, fmt.Errorf("timing a sync under strace, which must have version 5.3 or later: %w: %s", err, out)
	}
	return time.ParseDuration(strings.TrimSpace(string(out)))
}

// syncProbe is the subcommand that timeSlowSync runs. Its argument is the size of a write.
const syncProbe = "sync-probe"

// probes is the number of round trips or syncs whose median is a part of the limit.
const probes = 21

func runSyncProbe(args []string) error {
	size, err := strconv.Atoi(strings.Join(args, " "))
	if err != nil {
		return fmt.Errorf("%s needs the size of a write: %w", syncProbe, err)
	}
	if err := checkOtherCalls(); err != nil {
		return err
	}
	f, err := os.Create("probe")
	if err != nil {
		return err
	}
	defer f.Close()
	// Each write replaces the previous one, so that the sync allocates nothing.
	value := make([]byte, size)
	took, err := medianTime(func() error {
		if _, err := f.WriteAt(value, 0); err != nil {
			return err
		}
		return syncData(f)
	})
	if err != nil {
		return err
	}
	fmt.Println(took)
	return nil
}

// medianTime calls step several times, and returns its median duration.
func medianTime(step func() error) (time.Duration, error) {
	var times []time.Duration
	for range probes {
		begin := time.Now()
		if err := step(); err != nil {
			return 0, err
		}
		times = append(times, time.Since(begin))
	}
	return middle(times), nil
}

// checkOtherCalls returns an error if strace stops a new thread at calls other than syncs. Each
// such stop is a voluntary context switch.
func checkOtherCalls() error {
	const calls = 1000
	runtime.LockOSThread() // makes the goroutine below use another thread
	defer runtime.UnlockOSThread()
	var before, after syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &before); err != nil {
		return err
	}
	var caller sync.WaitGroup
	caller.Go(func() {
		for range calls {
			syscall.Getppid()
		}
	})
	caller.Wait()
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &after); err != nil {
		return err
	}
	if after.Nvcsw-before.Nvcsw >= calls {
		return errors.New("strace slows down every system call: use a kernel that allows seccomp filters")
	}
	return nil
}
