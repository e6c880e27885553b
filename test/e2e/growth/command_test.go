//go:build e2e && linux

package growth_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"
)

// cli runs commands of the program, in the directory with the files of the data set.
func cli(lines ...string) way {
	return steps("cli", lines, func(n *node, line string) ([]byte, error) {
		var output bytes.Buffer
		cmd := n.command(line)
		cmd.Stdout, cmd.Stderr = &output, &output
		if err := n.account(cmd); err != nil {
			return nil, fmt.Errorf("konsul %s: %w: %.400q", line, err, &output)
		}
		return output.Bytes(), nil
	})
}

// cliStream runs a command until it has printed the wanted answer.
func cliStream(line string) way {
	return steps("cli", []string{line}, func(n *node, line string) ([]byte, error) {
		cmd := n.command(line)
		f := n.follow(sync.OnceFunc(func() { _ = cmd.Cancel() }))
		cmd.Stdout, cmd.Stderr = f, f
		if err := n.account(cmd); f.missing > 0 {
			return nil, fmt.Errorf("konsul %s: %w: %.400q", line, err, f.output)
		}
		return f.output, nil
	})
}

// usage is the CPU time and the peak of the resident memory of commands.
type usage struct {
	CPU      time.Duration
	Resident int64
}

// launcherVariable makes the test binary a launcher, and names the file for the usage. Linux counts
// the parent's memory in the peak of a child, so the parent of a command must be small.
const launcherVariable = "GROWTH_USAGE_FILE"

func (n *node) command(line string) *exec.Cmd {
	cmd := exec.CommandContext(n.ctx, "/proc/self/exe", n.process.Binary())
	cmd.Args = append(cmd.Args, strings.Fields(line)...)
	cmd.Dir = n.dir
	cmd.Env = []string{
		launcherVariable + "=usage.json", "PATH=" + os.Getenv("PATH"),
		"KONSUL_HTTP_ADDR=" + n.process.HTTP, "KONSUL_TOKEN=" + n.process.Token,
		"EDITOR=date +%s%N >", // each edit writes another value
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGINT) }
	return cmd
}

// account runs a launcher, and adds the usage of its command to that of the batch.
func (n *node) account(cmd *exec.Cmd) error {
	failure := cmd.Run()
	var u usage
	text, err := os.ReadFile(filepath.Join(n.dir, "usage.json"))
	if err == nil {
		err = json.Unmarshal(text, &u)
	}
	n.commands = usage{n.commands.CPU + u.CPU, max(n.commands.Resident, u.Resident)}
	if failure != nil {
		return failure
	}
	return err
}

// launch runs a command, writes its usage, and exits like it.
func launch(argv []string) {
	signal.Notify(make(chan os.Signal, 1), os.Interrupt) // it is for the command
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	if err := cmd.Run(); cmd.ProcessState == nil {
		panic(err)
	}
	state := cmd.ProcessState
	peak := state.SysUsage().(*syscall.Rusage).Maxrss << 10
	text, _ := json.Marshal(usage{state.UserTime() + state.SystemTime(), peak})
	if err := os.WriteFile(os.Getenv(launcherVariable), text, 0o600); err != nil {
		panic(err)
	}
	os.Exit(state.ExitCode())
}
