// Command etcdload is the command bench with etcd's official client. It is a separate module, so
// that Konsul does not depend on gRPC. `make bench` builds it as bin/bench and runs it.
package main

import (
	"fmt"
	"os"

	"github.com/neogan74/konsul/bench/compare"
)

func main() {
	if err := compare.Run(os.Args[1:], newTarget); err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}
