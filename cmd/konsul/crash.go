//go:build !windows

package main

import (
	"os"
	"os/exec"
	"os/signal"
	"runtime/debug"
	"syscall"
)

// prepareCrash makes a crash of a node or host agent end with SIGABRT and without a core dump. By
// default Go's runtime exits with 2, which tells a supervisor that the configuration is wrong. A
// core dump would contain values, tokens and keys in plain text.
func prepareCrash() {
	_ = syscall.Setrlimit(syscall.RLIMIT_CORE, &syscall.Rlimit{}) // lowering a limit cannot fail
	// Linux ignores the limit if it pipes dumps to a program. This leaves the memory out of them.
	_ = os.WriteFile("/proc/self/coredump_filter", []byte("0"), 0)
	debug.SetTraceback("crash")
	if os.Getpid() == 1 {
		runAsChild()
	}
}

// runAsChild runs this program again, passes signals on, and exits with the child's status, or with
// 128 plus the signal that ended it. Process 1 of a container cannot end itself with a signal, so
// its crash would exit with 2. runAsChild returns only if the child cannot start.
func runAsChild() {
	signals := make(chan os.Signal, 4)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT)
	defer signal.Stop(signals)
	path, _ := os.Executable() // without it, Start fails
	child := &exec.Cmd{Path: path, Args: os.Args, Stdin: os.Stdin, Stdout: os.Stdout, Stderr: os.Stderr}
	if child.Start() != nil {
		return
	}
	go func() {
		for sig := range signals {
			_ = child.Process.Signal(sig)
		}
	}()
	var status syscall.WaitStatus
	for pid := 0; pid != child.Process.Pid; { // process 1 also inherits the orphans of script checks
		pid, _ = syscall.Wait4(-1, &status, 0, nil) // while the child exists, the only error is EINTR
	}
	if status.Signaled() {
		os.Exit(128 + int(status.Signal()))
	}
	os.Exit(status.ExitStatus())
}
