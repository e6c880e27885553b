//go:build !unix

package checks

import "os/exec"

// ownGroup returns a function that kills only the program: this system cannot kill a group.
func ownGroup(cmd *exec.Cmd) (kill func() error) {
	return func() error { return cmd.Process.Kill() }
}
