// Package failpoint names the places where a test can make the program fail: end the process,
// wait, or skip a step. In an ordinary build every call is an empty function.
//
// `-tags failpoints` compiles them in, and the environment variable KONSUL_FAILPOINTS selects the
// actions, as in "persist.after-stream=kill;watermark.no-delay=on;*=random(0.1,50ms)":
//
//	NAME=kill         end the process as kill -9 does
//	NAME=sleep(D)     wait for the duration D
//	NAME=random(P,D)  with the probability P, wait for a random time of up to D
//	NAME=on           skip the step
//	journal=FILE      append each Entry that the node applies to FILE, as a line of JSON
//
// The name * stands for every failpoint that has no action of its own. A test with nodes in its
// own process calls Intercept instead.
package failpoint

// Entry is a committed log entry that a node is about to apply.
type Entry struct {
	Index uint64
	// Data is a command or, if Configuration is set, Raft's list of members.
	Data          []byte
	Configuration bool
	// Stamp is the encoded cluster time of a command.
	Stamp []byte
}
