// Command bench measures Konsul, or compares two builds of it. The same command with a client for
// etcd is in the module bench/etcdload; `make bench` runs that one. See docs/performance.md.
package main

import (
	"fmt"
	"os"

	"github.com/neogan74/konsul/bench/compare"
)

func main() {
	if err := compare.Run(os.Args[1:], nil); err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}
