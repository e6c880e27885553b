package harness

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// Memory is ProcessMemory of the node's process.
func (n *Node) Memory() int64 { return n.StatusBytes("RssAnon") }

// ProcessMemory returns a process's anonymous resident memory in bytes. Pages of mapped files, as
// the engine uses them, do not count, because the kernel can drop them.
func ProcessMemory(pid int) (int64, error) { return statusBytes(pid, "RssAnon") }

// ProcessResident is ProcessMemory with the pages of mapped files.
func ProcessResident(pid int) (int64, error) { return statusBytes(pid, "VmRSS") }

// StatusBytes returns a size from the process's status file, such as VmRSS; see proc(5).
func (n *Node) StatusBytes(field string) int64 {
	size, err := statusBytes(n.PID(), field)
	if err != nil {
		n.t.Fatalf("%s: %v", n.Name, err)
	}
	return size
}

func statusBytes(pid int, field string) (int64, error) {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		return 0, fmt.Errorf("reading memory use: %w", err)
	}
	for line := range strings.Lines(string(b)) {
		if rest, ok := strings.CutPrefix(line, field+":"); ok {
			kb, err := strconv.ParseInt(strings.Fields(rest)[0], 10, 64)
			return kb << 10, err
		}
	}
	return 0, fmt.Errorf("/proc/%d/status has no %s", pid, field)
}

// FDs returns the number of open file descriptors of the process.
func (n *Node) FDs() int {
	list, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", n.PID()))
	if err != nil {
		n.t.Fatalf("%s: reading descriptors: %v", n.Name, err)
	}
	return len(list)
}

// CPU returns the CPU time of the process, user and system.
func (n *Node) CPU() time.Duration {
	d, err := ProcessCPU(n.PID())
	if err != nil {
		n.t.Fatalf("%s: %v", n.Name, err)
	}
	return d
}

// threadStates returns a letter for each thread of the process, see proc(5).
func (n *Node) threadStates() (string, error) {
	files, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", n.PID()))
	if err != nil {
		return "", err
	}
	var states strings.Builder
	for _, f := range files {
		b, err := os.ReadFile(f)
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ESRCH) {
			continue // ended in the meantime
		}
		if err != nil {
			return "", fmt.Errorf("reading a thread's state: %w", err)
		}
		states.WriteString(statFields(b)[0])
	}
	return states.String(), nil
}

// statFields returns the fields of a stat file of /proc after the command's name, which is in
// parentheses and may contain anything: state, parent, ...
func statFields(b []byte) []string {
	return strings.Fields(string(b[bytes.LastIndexByte(b, ')')+1:]))
}

// ProcessCPU reads the CPU clock of a process, which counts user and system time in nanoseconds.
func ProcessCPU(pid int) (time.Duration, error) {
	var used unix.Timespec
	if err := unix.ClockGettime(int32(^pid<<3|2), &used); err != nil { // as clock_getcpuclockid(3) on Linux
		return 0, fmt.Errorf("reading the processor time of process %d: %w", pid, err)
	}
	return time.Duration(used.Nano()), nil
}

// BytesRead returns the number of bytes that a process has read with system calls. Reads from
// memory maps do not count.
func BytesRead(pid int) (int64, error) {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", pid))
	if err != nil {
		return 0, fmt.Errorf("reading the I/O counters: %w", err)
	}
	for line := range strings.Lines(string(b)) {
		if rest, ok := strings.CutPrefix(line, "rchar:"); ok {
			return strconv.ParseInt(strings.TrimSpace(rest), 10, 64)
		}
	}
	return 0, fmt.Errorf("/proc/%d/io has no rchar", pid)
}

// Blocks returns the disk space of a file in bytes.
func Blocks(info fs.FileInfo) int64 { return blocks(info) }

// DiskUse returns the disk space of the files below dir (blocks, not lengths: many files are
// sparse).
func DiskUse(t testing.TB, dir string) int64 {
	t.Helper()
	var sum int64
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return nil //nolint:nilerr // a file may go while we look
		}
		if info, err := d.Info(); err == nil {
			sum += blocks(info)
		}
		return nil
	})
	if err != nil {
		t.Fatalf("measuring %s: %v", dir, err)
	}
	return sum
}
