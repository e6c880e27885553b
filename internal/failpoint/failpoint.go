//go:build !failpoints

// Package failpoint names the places where a test can make the program fail: end the process,
// wait, or skip a step. In an ordinary build every call is an empty function; `-tags
// failpoints` compiles them in and the environment variable KONSUL_FAILPOINTS selects the
// actions, for example
// "persist.after-stream=kill;floor.no-history=on;apply.before-commit=sleep(50ms)".
package failpoint

// Hit is called between two steps.
func Hit(string) {}

// On reports whether a step is to be skipped.
func On(string) bool { return false }
