//go:build !linux

package guard

import (
	"os/exec"
)

// tree is a command and its process group.
type tree struct {
	cmd    *exec.Cmd
	ended  chan struct{}
	status int
}

// Start runs the guard in this process.
func Start(c Command) (*Job, error) {
	c.SysProcAttr = groupAttr(c.Foreground)
	if err := c.Start(); err != nil {
		return nil, err
	}
	t := &tree{cmd: c.Cmd, ended: make(chan struct{})}
	go func() {
		_ = c.Wait() // ProcessState has it
		t.status = exitStatus(c.ProcessState)
		close(t.ended)
	}()
	orders := make(chan byte, 16)
	j := &Job{Order: func(o byte) { orders <- o }, Ended: make(chan struct{})}
	go func() {
		g := &guard{
			killAfter:   c.KillAfter,
			holdTimeout: c.HoldTimeout,
			leave:       c.Leave,
			orders:      orders,
			stderr:      c.Stderr,
		}
		j.Status = g.follow(t)
		close(j.Ended)
	}()
	return j, nil
}

// RunGuardian returns false: the guard runs in this process.
func RunGuardian([]string) (int, bool) { return 0, false }

// ReapOrphans does nothing: only Linux has orphans to reap.
func ReapOrphans() {}
